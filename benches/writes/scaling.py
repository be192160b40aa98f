#!/usr/bin/env python3
"""What a transaction costs a cluster, beside one server with the same replication settings.

    benches/production_shape.sh mysql benches/write_cost.py 24400 24410 [SECONDS [ROUNDS [CASE...]]]

Prints medians over alternating rounds: transactions per second, and CPU microseconds per transaction on the
primaries and the proxy. "cost" is the primaries' CPU relative to the one server's, and "scale" the ratio of
the rates. A case is one of bank_load.lua, or an oltp test of sysbench. See capped.py for the CPU caps.
"""
import argparse
import contextlib
import os
import time
from statistics import median

import pymysql

import capped

CASES = ["insert", "update", "local", "mixed", "transfer", "hot", "oltp_write_only", "oltp_read_write"]
CLIENTS = int(os.environ.get("CLIENTS", 16))  # per primary


def workload(case):
    if case.startswith("oltp"):
        return [case, "--mysql-db=cost", "--table-size=20000", "--rand-type=uniform"]
    return [capped.HERE / "bank_load.lua", "--mysql-db=cost", f"--case={case}"]


def load_bank(port, sharded):
    cursor = capped.recreate(port, "cost")
    cursor.execute("create table account (id bigint primary key, balance bigint, name varchar(60))"
                   + " shard by hash (id)" * sharded)
    cursor.execute("create table entry (id bigint auto_increment primary key, account_id bigint, amount int,"
                   " note varchar(60), key (account_id))" + " shard by hash (account_id)" * sharded)
    cursor.executemany("insert into account values (%s, %s, %s)", [(i, 0, "name") for i in range(1, 20001)])


def load(port, sharded):
    load_bank(port, sharded)
    if sharded:
        with contextlib.suppress(pymysql.MySQLError):  # an earlier run's rule outlives its database
            capped.connect(port).execute("create sharding rule for cost.sbtest1 hash (id)")
    capped.sysbench(port, *workload("oltp_read_write"), "prepare")


def run(case, seconds, port, servers, proxies=()):
    arguments = [*workload(case), f"--threads={CLIENTS * len(servers)}", f"--time={seconds}"]
    return capped.measure(port, arguments, servers, proxies)


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("proxy", type=int)
    parser.add_argument("plain", type=int)
    parser.add_argument("seconds", type=int, nargs="?", default=5)
    parser.add_argument("rounds", type=int, nargs="?", default=3)
    parser.add_argument("cases", nargs="*", default=CASES)
    options = parser.parse_args()
    primaries = [primary.pid for primary in capped.primaries(options.proxy)]
    plain = capped.pid_on(options.plain)

    def run_both(case):
        return (run(case, options.seconds, options.plain, [plain]),
                run(case, options.seconds, options.proxy, primaries, [capped.pid_on(options.proxy)]))

    load(options.proxy, True)
    load(options.plain, False)
    run_both("transfer")  # opens the pools and warms the caches
    time.sleep(5)
    capped.cap([*primaries, plain])
    print(f"{'case':16} {'one server/s':>12} {'us':>6} {'cluster/s':>10} {'us':>6} {'proxy us':>9}"
          f" {'cost':>6} {'scale':>6} {'retries':>8}")
    scales = []
    for case in options.cases:
        rounds = [run_both(case) for _ in range(options.rounds)]
        cost = median(cluster.server_us / one.server_us for one, cluster in rounds)
        scale = median(cluster.rate / one.rate for one, cluster in rounds)
        one, cluster = (capped.medians(side) for side in zip(*rounds))
        print(f"{case:16} {one.rate:12.0f} {one.server_us:6.0f} {cluster.rate:10.0f} {cluster.server_us:6.0f}"
              f" {cluster.proxy_us:9.0f} {cost:6.2f} {scale:6.2f} {cluster.retries:8.0f}", flush=True)
        scales.append(f"{case} {scale:.2f}")
    print(f"{len(primaries)} shards relative to one server:", *scales)


if __name__ == "__main__":
    main()
