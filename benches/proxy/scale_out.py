#!/usr/bin/env python3
"""Point selects through two proxies, relative to one. Each proxy has the same CPU cap, and its own clients."""
import statistics
from concurrent.futures import ThreadPoolExecutor

from common import cluster, rounds, sysbench

PROXIES = [cluster.PROXY, cluster.SECOND_PROXY]
PERCENT = 10


def main():
    options = rounds.options(__doc__, rounds=6, seconds=2, clients=24)
    tables = sysbench.prepare(cluster.PROXY, "scale_out", 10_000)
    workload = ["oltp_point_select", *tables, f"--threads={options.clients}", f"--time={options.seconds}"]

    def rate(ports):
        return sum(ThreadPoolExecutor().map(lambda port: sysbench.rate(port, *workload), ports))

    cluster.cap([cluster.pid_on(port) for port in PROXIES], PERCENT)
    rate(PROXIES)  # opens the pools and warms the caches
    # The baseline is the mean of both, because one of them also does the cluster's background work.
    rates = [(rate(PROXIES), statistics.mean(rate([port]) for port in PROXIES)) for _ in range(options.rounds)]
    rounds.compare("point selects through two proxies, relative to one", *zip(*rates), "/s", 0)


main()
