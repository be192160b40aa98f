#!/usr/bin/env python3
"""What the proxies' background work costs a primary, idle and saturated.

    benches/production_shape.sh mysql benches/background.py 24400 24410 [WINDOW [SECONDS [ROUNDS]]]

Watches the idle servers for WINDOW seconds. Then runs the `update` case of write_cost.py on capped primaries,
with sampling and the slow log on and off in turn. A WINDOW or ROUNDS of 0 skips that part. Digest statistics
stay on, as they cannot change online. BIN is the directory of shardctl (default target/release).
"""
import argparse
import collections
import os
import statistics
import subprocess
import time

import capped
import write_cost

MONITORING = ["slow_log.samples_per_second_max", "slow_log.per_second_max"]
# Time for the proxies to finish setting up new tables.
SETTLE_SECONDS = 5

Server = collections.namedtuple("Server", "name cursor pid")
Counters = collections.namedtuple("Counters", "statements pings cpu")


def counters(server):
    server.cursor.execute("show global status where variable_name in ('Questions', 'Com_admin_commands')")
    status = dict(server.cursor.fetchall())
    return Counters(int(status["Questions"]), int(status["Com_admin_commands"]), capped.cpu([server.pid]))


def measure_idle(options, primaries):
    servers = [Server("one server", capped.connect(options.plain), capped.pid_on(options.plain))]
    servers += [Server(each.shard, capped.connect(each.port, password=""), each.pid) for each in primaries]
    time.sleep(SETTLE_SECONDS)
    starts = [counters(server) for server in servers]
    time.sleep(options.window)
    print(f"{'idle':12} {'statements/s':>12} {'pings/s':>8} {'CPU %':>6}")
    for server, start in zip(servers, starts):
        end = counters(server)
        statements = (end.statements - start.statements - 1) / options.window  # without our own SHOW
        pings = (end.pings - start.pings) / options.window
        percent = 100 * (end.cpu - start.cpu) / options.window
        print(f"{server.name:12} {statements:12.1f} {pings:8.1f} {percent:6.2f}", flush=True)


def settings(*arguments):
    shardctl = os.path.join(os.environ.get("BIN", "target/release"), "shardctl")
    return subprocess.check_output([shardctl, "settings", *arguments], text=True)


def apply(values, settle_seconds=0.5):
    for name, value in values.items():
        settings("set", name, value)
    time.sleep(settle_seconds)


def monitoring_values():
    listed = settings("list").split()
    return {"on": {name: listed[listed.index(name) + 1] for name in MONITORING},
            "off": dict.fromkeys(MONITORING, "0")}


def measure_monitoring(options, pids):
    values = monitoring_values()
    write_cost.run("update", options.seconds, options.proxy, pids)  # opens the pools and warms the caches
    capped.cap(pids)
    order = ["on", "off"]
    ratios = []
    try:
        for _ in range(options.rounds):
            rates = {}
            for state in order:
                apply(values[state])
                rates[state] = write_cost.run("update", options.seconds, options.proxy, pids).rate
            print(f"updates per second: monitoring on {rates['on']:.0f}, off {rates['off']:.0f}", flush=True)
            ratios.append(rates["off"] / rates["on"])
            order.reverse()  # cancels out drift in the machine's speed
    finally:
        apply(values["on"])
    print(f"turning monitoring off gains {statistics.median(ratios) - 1:.1%}")


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("proxy", type=int)
    parser.add_argument("plain", type=int)
    parser.add_argument("window", type=int, nargs="?", default=30)
    parser.add_argument("seconds", type=int, nargs="?", default=3)
    parser.add_argument("rounds", type=int, nargs="?", default=4)
    options = parser.parse_args()
    primaries = capped.primaries(options.proxy)
    write_cost.load_bank(options.proxy, True)
    write_cost.load_bank(options.plain, False)
    if options.window:
        measure_idle(options, primaries)
    if options.rounds:
        measure_monitoring(options, [primary.pid for primary in primaries])


if __name__ == "__main__":
    main()
