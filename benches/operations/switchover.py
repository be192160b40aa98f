#!/usr/bin/env python3
"""The longest autocommit update during a switchover of the shard s1. Any error fails the run.

The load is paced, because a switchover waits for a replica that keeps up.
"""
import time

from common import cluster, rounds, sysbench
from common.cluster import PROXY


def replicas_are_confirmed():
    return all(instance["confirmed"] for instance in cluster.shardctl("instance", "list", "s1")
               if instance["role"] != "primary")


def longest_update_ms(tables):
    cluster.wait_until(replicas_are_confirmed)
    with sysbench.Load(PROXY, "oltp_update_non_index", *tables, "--rand-type=uniform", "--threads=4", "--rate=200",
                       "--mysql-ignore-errors=off") as load:
        time.sleep(1)
        cluster.shardctl("shard", "switchover", "s1", "--yes")
        time.sleep(2)
    return load.longest_ms


def main():
    options = rounds.options(__doc__, rounds=8)
    tables = sysbench.prepare(PROXY, "switchover", 10_000, rule="hash (id) on (s1)")
    rounds.report("longest update", (longest_update_ms(tables) for _ in range(options.rounds)), " ms", 0)


main()
