#!/usr/bin/env python3
"""Throughput of a cluster relative to one server with the same replication settings, with capped CPUs.

A case is one of common/bank.lua, or an oltp test of sysbench. Also prints the CPU time per transaction.
"""
import time

from common import bank, cluster, rounds, sysbench
from common.cluster import PLAIN, PROXY

CASES = ["insert", "update", "local", "mixed", "mixed30", "transfer", "hot", "oltp_read_write"]


def report(case, ours, theirs):
    rounds.compare(f"{case}: throughput relative to one server", [result.rate for result in ours],
                   [result.rate for result in theirs], "/s", 0)
    rounds.report("  CPU of the one server", (result.server_us for result in theirs), " µs", 0)
    rounds.report("  CPU of the primaries", (result.server_us for result in ours), " µs", 0)
    rounds.report("  CPU of the proxy", (result.proxy_us for result in ours), " µs", 0)
    rounds.report("  retries", (result.retries for result in ours), digits=0)


def main():
    options = rounds.options(__doc__, seconds=4, cases=CASES)
    primaries = [primary.pid for primary in cluster.primaries()]
    plain = [cluster.pid_on(PLAIN)]
    proxy = [cluster.pid_on(PROXY)]
    for port in (PROXY, PLAIN):
        bank.load(port)
        tables = sysbench.prepare(port, "oltp", bank.ACCOUNTS)

    def run_both(case):
        workload = [case, *tables, "--rand-type=uniform"] if case.startswith("oltp") else bank.workload(case)
        workload.append(f"--time={options.seconds}")
        theirs = sysbench.measure(PLAIN, [*workload, bank.clients(plain)], plain)
        return sysbench.measure(PROXY, [*workload, bank.clients(primaries)], primaries, proxy), theirs

    run_both("transfer")  # opens the pools and warms the caches
    time.sleep(5)
    cluster.cap(primaries + plain)
    for case in options.cases:
        report(case, *zip(*(run_both(case) for _ in range(options.rounds))))


main()
