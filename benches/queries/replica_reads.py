#!/usr/bin/env python3
"""Point selects on a primary and its replicas, relative to the primary alone. Each server has the same CPU cap."""
import time

from common import cluster, rounds, sysbench
from common.cluster import PROXY

PERCENT = 15


def main():
    options = rounds.options(__doc__, rounds=8, seconds=3, clients=48)
    tables = sysbench.prepare(PROXY, "replica_reads", 10_000)
    cursor = cluster.connect(PROXY)
    cursor.execute("create user if not exists reader identified by 'reader'")
    cursor.execute("grant select on replica_reads.* to reader")

    def rate(preference):
        cluster.shardctl("user", "set", "reader", "--reads", preference)
        time.sleep(1)  # replicas serve nothing until they have applied what preceded a catalog change
        return sysbench.rate(PROXY, "oltp_point_select", *tables, "--mysql-user=reader", "--mysql-password=reader",
                             "--rand-type=uniform", f"--threads={options.clients}", f"--time={options.seconds}")

    rate("any")  # opens the pools and warms the caches
    cluster.cap([primary.pid for primary in cluster.primaries()] + cluster.replica_pids(), PERCENT)
    rates = [(rate("any"), rate("primary")) for _ in range(options.rounds)]
    rounds.compare("point selects with replicas, relative to without", *zip(*rates), "/s", 0)


main()
