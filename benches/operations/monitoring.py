#!/usr/bin/env python3
"""Point-select throughput with monitoring on, relative to off.

Switches sampling and the slow log under one uninterrupted load, in short rounds. Digest statistics have no switch.
"""
import statistics
import time

from common import cluster, rounds, sysbench
from common.cluster import PROXY

SETTINGS = ["slow_log.samples_per_second_max", "slow_log.per_second_max"]
WARM_UP_SECONDS = 3
WINDOW_SECONDS = 0.3


class Switch:
    """Turns monitoring off and on, and leaves it on after a `with` block."""

    def __enter__(self):
        self.values = {setting["name"]: setting["value"] for setting in cluster.shardctl("settings", "list")}
        return self

    def __exit__(self, *_):
        self.turn("on")

    def turn(self, state):
        for name in SETTINGS:
            cluster.shardctl("settings", "set", name, self.values[name] if state == "on" else 0)

    def alternate(self, round_count, settle_seconds, measure):
        results = {"on": [], "off": []}
        order = list(results)
        for _ in range(round_count):
            for state in order:
                self.turn(state)
                time.sleep(settle_seconds)
                results[state].append(measure())
            order.reverse()  # cancels out drift in the machine's speed
        return results


def select_rate(servers):
    """Counts on the primaries, so that the count does not depend on the monitoring under test."""
    before = sum(cluster.status(server, "Com_select") for server in servers)
    began = time.monotonic()
    time.sleep(WINDOW_SECONDS)
    return (sum(cluster.status(server, "Com_select") for server in servers) - before) / (time.monotonic() - began)


def main():
    options = rounds.options(__doc__, rounds=60)
    tables = sysbench.prepare(PROXY, "monitoring", 10_000)
    servers = [cluster.connect(primary.port) for primary in cluster.primaries()]
    with sysbench.Load(PROXY, "oltp_point_select", *tables, "--rand-type=uniform", "--threads=32"), Switch() as switch:
        time.sleep(WARM_UP_SECONDS)
        rates = switch.alternate(options.rounds, 0.05, lambda: select_rate(servers))
    rounds.compare("point selects with monitoring on, relative to off", rates["on"], rates["off"], "/s", 0)
    ratios = rounds.ratios(rates["on"], rates["off"])
    error = statistics.stdev(ratios) / len(ratios) ** 0.5
    print(f"geometric mean {statistics.geometric_mean(ratios):.3f}, standard error {error:.3f}")


if __name__ == "__main__":
    main()
