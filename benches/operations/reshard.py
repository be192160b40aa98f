#!/usr/bin/env python3
"""Resharding on three MariaDB shards: the speed of a backfill, its effect on applications, and the cutover pause.

The baseline of the speed is `mariadb-dump | mariadb` between two of the same servers. Each round of the last part has
--cutovers cutovers, half of them rollbacks, under oltp_read_write and cross-shard transfers.
"""
import re
import shlex
import statistics
import subprocess
import time

from common import cluster, rounds, sysbench
from common.cluster import PROXY, shardctl

PORTS = {primary.shard: primary.port for primary in cluster.primaries()}
MOVE_LARGE = ["reshard", "start", "--rule", "large.sbtest1", "HASH (id) ON (s3)"]
MOVE_SMALL = ["reshard", "start", "--auto", "--rule", "small.sbtest1", "HASH (id) ON (s2, s3)",
              "--rule", "bank.account", "HASH (id) ON (s2, s3)"]
# Any other error stops sysbench.
LOAD_OPTIONS = ["--mysql-ignore-errors=1205,1213,1412", "--rand-type=uniform"]
OLTP = ["oltp_read_write", "--threads=4", *LOAD_OPTIONS]
WORK_PERCENT = 10
SMALL_ROWS = 4000
ACCOUNTS = 1000


def job():
    [only] = shardctl("reshard", "status")
    return only


def pause_is_recorded():
    return job()["pause_ms"] is not None


def dump_and_load_rate():
    target = cluster.recreate(PORTS["s3"], "by_hand")
    dump = [*cluster.client_command(PORTS["s1"], "mariadb-dump"), "--single-transaction", "large", "sbtest1"]
    pipeline = f"{shlex.join(dump)} | {shlex.join(cluster.client_command(PORTS['s3']))} by_hand"
    took = rounds.seconds(subprocess.check_call, ["bash", "-o", "pipefail", "-c", pipeline])
    [[count]] = cluster.rows(target, "select count(*) from sbtest1")
    target.execute("drop database by_hand")
    return count / took


def backfill_rate(rows):
    took = rounds.seconds(shardctl, *MOVE_LARGE)
    shardctl("reshard", "cancel", job()["job"])
    return rows / took


def measure_latency(tables, options):
    def p99_ms():
        output = sysbench.run(PROXY, *OLTP, *tables, f"--time={options.seconds}", "--percentile=99")
        return float(re.search(r"99th percentile: +([\d.]+)", output)[1])

    without, beside = [p99_ms()], []
    for _ in range(options.rounds):
        shardctl(*MOVE_LARGE, "--work-percent-max", WORK_PERCENT, "--no-wait")
        beside.append(p99_ms())
        print(f"the throttled job has reached the stage: {job()['stage']}")
        shardctl("reshard", "cancel", job()["job"])
        without.append(p99_ms())
    baselines = [statistics.mean(around) for around in zip(without, without[1:])]
    rounds.compare(f"p99 with --work-percent-max {WORK_PERCENT}, relative to no job", beside, baselines, " ms")


def prepare_transfers():
    cursor = cluster.recreate(PROXY, "bank")
    cursor.execute("create table account (id int primary key, balance bigint not null) shard by hash (id) on (s1, s2)")
    cursor.executemany("insert into account values (%s, %s)", [(n, 0) for n in range(1, ACCOUNTS + 1)])
    left, right = (cluster.rows(cluster.connect(PORTS[shard]), "select id from bank.account") for shard in ("s1", "s2"))
    return [sysbench.TRANSFER, "--mysql-db=bank", "--db-ps-mode=disable", "--threads=2", *LOAD_OPTIONS,
            "--left=" + " ".join(str(n) for [n] in left), "--right=" + " ".join(str(n) for [n] in right)]


def cut_over_and_roll_back():
    """Returns both pauses."""
    shardctl(*MOVE_SMALL)
    cluster.wait_until(pause_is_recorded)
    forward = job()
    shardctl("reshard", "rollback", forward["job"])
    return forward["pause_ms"], shardctl("reshard", "history")[0]["pause_ms"]


def measure_cutovers(options):
    updates = ["oltp_update_non_index", *LOAD_OPTIONS]
    small = sysbench.prepare(PROXY, "small", SMALL_ROWS, rule="hash (id) on (s1, s2)")
    stays = sysbench.prepare(PROXY, "stays", SMALL_ROWS)
    transfers = prepare_transfers()
    # Direct clients show the latency caused by the servers and their disk rather than by the proxy.
    for port in PORTS.values():
        direct = sysbench.prepare(port, "direct", SMALL_ROWS)
    all_servers = ",".join(map(str, PORTS.values()))
    pauses, stalls, direct_stalls = [], [], []
    for _ in range(options.rounds):
        with (sysbench.Load(PROXY, *OLTP, *small),
              sysbench.Load(PROXY, *transfers),
              sysbench.Load(PROXY, *updates, *stays) as unmoved,
              sysbench.Load(all_servers, *updates, *direct, "--threads=3", "--rate=300") as on_servers):
            for _ in range(options.cutovers // 2):
                pauses += cut_over_and_roll_back()
            time.sleep(1)  # for sysbench's next report
        stalls.append(unmoved.longest_ms)
        direct_stalls.append(on_servers.longest_ms)
    rounds.report("cutover pause", pauses, " ms", 0)
    rounds.report("longest update of an unaffected table", stalls, " ms", 0)
    rounds.report("longest update directly on the servers", direct_stalls, " ms", 0)
    cursor = cluster.connect(PROXY)
    assert cluster.rows(cursor, "select sum(balance) from bank.account") == ((0,),)
    assert cluster.rows(cursor, "select count(*) from small.sbtest1") == ((SMALL_ROWS,),)


def main():
    options = rounds.options(__doc__, seconds=8, rows=200_000, cutovers=10)
    cluster.change_setting("pool.connections_per_shard", 64)
    large = sysbench.prepare(PROXY, "large", options.rows, rule="hash (id) on (s1, s2)")
    rates = [(backfill_rate(options.rows), dump_and_load_rate()) for _ in range(options.rounds)]
    rounds.compare("backfill and verification, relative to dump and load", *zip(*rates), " rows/s", 0)
    measure_latency(large, options)
    cluster.connect(PROXY).execute("drop database large")
    measure_cutovers(options)


main()
