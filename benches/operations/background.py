#!/usr/bin/env python3
"""What the proxies' background work costs a primary, idle and saturated.

Watches the idle servers for --window seconds per round. Then runs single-row updates on capped primaries, with
sampling and the slow log on and off in turn, for twice as many rounds, because they are noisy. Digest statistics
stay on, as they cannot change online.
"""
import collections
import statistics
import time

from common import bank, cluster, rounds, sysbench
from common.cluster import PLAIN, PROXY
from monitoring import Switch

# Time for the proxies to finish setting up new tables.
SETTLE_SECONDS = 5

Usage = collections.namedtuple("Usage", "statements pings cpu")


class Server:
    def __init__(self, port):
        self.cursor = cluster.connect(port)
        self.pid = cluster.pid_on(port)
        self.own_statements = 0

    def usage(self):
        self.own_statements += 2
        pings = cluster.status(self.cursor, "Com_admin_commands")
        return Usage(cluster.status(self.cursor, "Questions") - self.own_statements, pings, cluster.cpu([self.pid]))


def usage_per_second(servers, seconds):
    before = [server.usage() for server in servers]
    time.sleep(seconds)
    return [Usage(*((end - start) / seconds for start, end in zip(first, server.usage())))
            for first, server in zip(before, servers)]


def measure_idle(options, primaries):
    servers = [Server(port) for port in (PLAIN, *(primary.port for primary in primaries))]
    time.sleep(SETTLE_SECONDS)
    windows = [usage_per_second(servers, options.window) for _ in range(options.rounds)]
    medians = [Usage(*map(statistics.median, zip(*window[1:]))) for window in windows]
    rounds.report("idle primary: statements", (usage.statements for usage in medians), "/s", 1)
    rounds.report("idle primary: pings", (usage.pings for usage in medians), "/s", 1)
    rounds.report("idle primary: share of a core", (100 * usage.cpu for usage in medians), "%")
    rounds.report("idle server without a proxy: share of a core", (100 * window[0].cpu for window in windows), "%")


def measure_saturated(options, pids):
    updates = [*bank.workload("update"), bank.clients(pids), f"--time={options.seconds}"]
    sysbench.measure(PROXY, updates, pids)  # opens the pools and warms the caches
    cluster.cap(pids)
    with Switch() as switch:
        rates = switch.alternate(2 * options.rounds, 0.5, lambda: sysbench.measure(PROXY, updates, pids).rate)
    rounds.compare("updates with monitoring off, relative to on", rates["off"], rates["on"], "/s", 0)


def main():
    options = rounds.options(__doc__, seconds=3, window=15)
    primaries = cluster.primaries()
    bank.load(PROXY)
    bank.load(PLAIN)
    measure_idle(options, primaries)
    measure_saturated(options, [primary.pid for primary in primaries])


main()
