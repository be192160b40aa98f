#!/usr/bin/env python3
"""Point-select throughput with all monitoring on, relative to all off.

    SHARDS=2 benches/production_shape.sh mariadb benches/monitoring.py 24400 [SECONDS]

Switches sampling and the slow log under one uninterrupted load, in short rounds for SECONDS. Digest statistics
have no switch; to see their cost change, compare the proxy's CPU time between two builds.
BIN is the directory of shardctl (default target/release).
"""
import argparse
import collections
import statistics
import subprocess
import time

import background
import capped

WORKLOAD = ["oltp_point_select", "--mysql-db=monitoring", "--table-size=10000", "--rand-type=uniform"]
CLIENTS = 32
WARM_UP_SECONDS = 3
WINDOW_SECONDS = 0.3

Usage = collections.namedtuple("Usage", "seconds statements proxy_cpu server_cpu")


class Meter:
    """Counts on the primaries, so that the count does not depend on the monitoring under test."""

    def __init__(self, port):
        primaries = capped.primaries(port)
        self.proxy = capped.pid_on(port)
        self.servers = [primary.pid for primary in primaries]
        self.cursors = [capped.connect(primary.port, password="") for primary in primaries]

    def read(self):
        statements = 0
        for cursor in self.cursors:
            cursor.execute("show global status like 'Com_select'")
            statements += int(cursor.fetchone()[1])
        return Usage(time.monotonic(), statements, capped.cpu([self.proxy]), capped.cpu(self.servers))

    def measure(self, seconds):
        before = self.read()
        time.sleep(seconds)
        return Usage(*(end - start for start, end in zip(before, self.read())))


def rate(usage):
    return usage.statements / usage.seconds


def report(rounds):
    print(f"{'':4} {'selects/s':>10} {'proxy µs':>9} {'server µs':>10}")
    for state, usages in rounds.items():
        total = Usage(*map(sum, zip(*usages)))
        to_us = 1e6 / total.statements
        print(f"{state:4} {rate(total):10.0f} {total.proxy_cpu * to_us:9.2f} {total.server_cpu * to_us:10.2f}")
    ratios = [rate(on) / rate(off) for on, off in zip(rounds["on"], rounds["off"])]
    low, median, high = statistics.quantiles(ratios)
    error = statistics.stdev(ratios) / len(ratios) ** 0.5
    print(f"on / off in {len(ratios)} rounds: mean {statistics.geometric_mean(ratios):.3f},"
          f" standard error {error:.3f}, median {median:.3f}, quartiles {low:.3f} to {high:.3f}")


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("proxy", type=int)
    parser.add_argument("seconds", type=float, nargs="?", default=50)
    options = parser.parse_args()
    capped.recreate(options.proxy, "monitoring").execute("create sharding rule for monitoring.sbtest1 hash (id)")
    capped.sysbench(options.proxy, *WORKLOAD, "prepare")
    meter = Meter(options.proxy)
    values = background.monitoring_values()
    rounds = {"on": [], "off": []}
    order = list(rounds)
    command = capped.sysbench_command(options.proxy, *WORKLOAD, f"--threads={CLIENTS}", "--time=0", "run")
    load = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    try:
        time.sleep(WARM_UP_SECONDS)
        until = time.monotonic() + options.seconds
        while time.monotonic() < until:
            for state in order:
                background.apply(values[state], settle_seconds=0.05)
                rounds[state].append(meter.measure(WINDOW_SECONDS))
            order.reverse()  # cancels out drift in the machine's speed
        if load.poll() is not None:
            raise SystemExit("sysbench failed")
    finally:
        load.kill()
        background.apply(values["on"])
    report(rounds)


main()
