#!/usr/bin/env python3
"""CPU time of the proxy and the shards per INSERT with a global unique index, relative to without one."""
import pathlib
import time

from common import cluster, rounds, sysbench
from common.cluster import PROXY

# Both tables have the same local index, so that only the global one differs.
TABLE = "(id bigint auto_increment primary key, email varchar(190) not null unique) shard by hash (id)"
# The transaction mode, and rows per statement.
CASES = [("xa", 1), ("xa", 100), ("compensating", 1)]


def cpu_us(table, batch, seconds, pids):
    before = cluster.cpu(pids)
    output = sysbench.run(PROXY, pathlib.Path(__file__).with_suffix(".lua"), "--mysql-db=global_index",
                          f"--table={table}", f"--batch={batch}", "--threads=8", f"--time={seconds}")
    time.sleep(0.5)  # includes the background work
    return (cluster.cpu(pids) - before) * 1e6 / sysbench.count_and_rate(output)[0]


def main():
    options = rounds.options(__doc__, seconds=4)
    cursor = cluster.recreate(PROXY, "global_index")
    cursor.execute(f"create table indexed {TABLE}")
    cursor.execute(f"create table plain {TABLE} trust unique (email)")
    pids = [cluster.pid_on(PROXY), *(primary.pid for primary in cluster.primaries())]
    for mode, batch in CASES:
        cluster.change_setting("transaction_mode", mode)
        costs = [[cpu_us(table, batch, options.seconds, pids) for table in ("indexed", "plain")]
                 for _ in range(options.rounds)]
        rounds.compare(f"{mode}, {batch} rows: CPU relative to no global index", *zip(*costs), " µs", 0)


main()
