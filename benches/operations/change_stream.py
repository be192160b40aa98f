#!/usr/bin/env python3
"""What the change stream costs the writers, and how far a consumer lags behind them.

    benches/production_shape.sh mysql benches/change_stream.py 24400 [SECONDS [ROUNDS [CASE...]]]

Prints medians over alternating rounds, with the stream off, and on with a consumer on the second proxy:
transactions per second, and CPU microseconds per transaction of each primary, all replicas and each proxy.
The lag runs from a commit's response to its arrival at the consumer. A producer that falls behind shows in
"last", the lag when the load ends. A case is one of bank_load.lua. See capped.py for the CPU caps.
"""
import argparse
import collections
import contextlib
import json
import os
import re
import socket
import struct
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from statistics import median

from pymysql.constants import COMMAND

import capped
import write_cost

PROBE = re.compile(rb"<probe (\d+)>")
PROBE_BYTES_MAX = 32
PROBE_INTERVAL_S = 0.07
CONSUMER_SERVER_ID = 7001

Round = collections.namedtuple("Round", "rate cpu_us lags_ms")


def shardctl(*arguments):
    command = [f"{os.environ.get('BIN', 'target/release')}/shardctl", *arguments, "--output=json"]
    return subprocess.check_output(command)


class Consumer:
    """Reads the stream from its end without decoding it, and notes when each probe arrives."""

    def __init__(self, port):
        cursor = capped.connect(port)
        self.connection = cursor.connection
        is_mariadb = "MariaDB" in self.connection.server_version
        cursor.execute("show master status" if is_mariadb else "show binary log status")
        file, offset = cursor.fetchone()[:2]
        cursor.execute("set @master_binlog_checksum = 'CRC32', @mariadb_slave_capability = 4")
        request = struct.pack("<IHI", int(offset), 0, CONSUMER_SERVER_ID) + file.encode()
        self.connection._execute_command(COMMAND.COM_BINLOG_DUMP, request)
        self.arrivals = {}
        self.reader = ThreadPoolExecutor().submit(self.read)

    def read(self):
        data = b""
        while received := self.connection._sock.recv(1 << 20):
            data = data[-PROBE_BYTES_MAX:] + received
            for number in PROBE.findall(data):
                self.arrivals.setdefault(int(number), time.monotonic())

    def lags_ms(self, commits):
        deadline = time.monotonic() + 60
        while not all(number in self.arrivals for number in commits):
            if self.reader.done() or time.monotonic() > deadline:
                raise SystemExit(f"the consumer lacks rows: {shardctl('stream', 'status')}")
            time.sleep(0.05)
        return [(self.arrivals[number] - committed) * 1000 for number, committed in commits.items()]

    def close(self):
        self.connection._sock.shutdown(socket.SHUT_RDWR)


def probe(port, load):
    """Inserts rows until the load ends, and returns when each was committed."""
    cursor = capped.connect(port)
    commits = {}
    while not load.done():
        number = time.monotonic_ns()
        cursor.execute(f"insert into cost.entry (account_id, note) values ({number}, '<probe {number}>')")
        commits[number] = time.monotonic()
        time.sleep(PROBE_INTERVAL_S)
    return commits


class Benchmark:
    def __init__(self, options):
        self.port = options.proxy
        self.seconds = options.seconds
        self.primaries = capped.primaries(self.port)
        replicas = [i["address"] for i in json.loads(shardctl("instance", "list")) if i["role"] != "primary"]
        self.pids = {primary.shard: [primary.pid] for primary in self.primaries}
        self.pids["replicas"] = [capped.pid_on(address.split(":")[1]) for address in replicas]
        self.pids |= {f"proxy {n + 1}": [capped.pid_on(self.port + n)] for n in range(2)}

    def cpu(self):
        return [capped.cpu(pids) for pids in self.pids.values()]

    def run(self, case, consumer=None):
        clients = write_cost.CLIENTS * len(self.primaries)
        arguments = [*write_cost.workload(case), f"--threads={clients}", f"--time={self.seconds}", "run"]
        before = self.cpu()
        load = ThreadPoolExecutor().submit(capped.sysbench, self.port, *arguments)
        commits = probe(self.port, load)
        lags_ms = consumer.lags_ms(commits) if consumer else []
        count, rate = re.search(r"transactions: +(\d+) +\(([\d.]+)", load.result()).groups()
        cpu_us = [(end - start) * 1e6 / int(count) for start, end in zip(before, self.cpu())]
        time.sleep(1)  # keeps this run's cleanup out of the next one
        return Round(float(rate), cpu_us, lags_ms)

    @contextlib.contextmanager
    def stream(self):
        shardctl("stream", "enable", "--yes")
        with contextlib.closing(Consumer(self.port + 1)) as consumer:
            yield consumer
        shardctl("stream", "disable", "--yes")


def print_row(title, values):
    cells = (f"{value:>9}" if isinstance(value, str) else f"{value:9.0f}" for value in values)
    print(f"{title:14}", *cells, sep="", flush=True)


def print_rounds(title, rounds):
    values = [median(r.rate for r in rounds), *map(median, zip(*(r.cpu_us for r in rounds)))]
    if lags_ms := [lag for r in rounds for lag in r.lags_ms]:
        values += [median(lags_ms), max(lags_ms), median(r.lags_ms[-1] for r in rounds)]
    print_row(title, values)


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("proxy", type=int)
    parser.add_argument("seconds", type=int, nargs="?", default=5)
    parser.add_argument("rounds", type=int, nargs="?", default=3)
    parser.add_argument("cases", nargs="*", default=["update", "transfer"])
    options = parser.parse_args()
    benchmark = Benchmark(options)
    write_cost.load_bank(options.proxy, True)
    benchmark.run("transfer")  # opens the pools and warms the caches
    with benchmark.stream() as consumer:
        commits = probe(options.proxy, ThreadPoolExecutor().submit(time.sleep, options.seconds))
        print(f"median lag without other load: {median(consumer.lags_ms(commits)):.0f} ms")
    capped.cap([primary.pid for primary in benchmark.primaries])
    off = collections.defaultdict(list)
    on = collections.defaultdict(list)
    for _ in range(options.rounds):
        for case in options.cases:
            off[case].append(benchmark.run(case))
        with benchmark.stream() as consumer:
            for case in options.cases:
                on[case].append(benchmark.run(case, consumer))
    print_row("case", ["txn/s", *benchmark.pids, "lag ms", "max", "last"])
    for case in options.cases:
        print_rounds(f"{case} off", off[case])
        print_rounds(f"{case} on", on[case])
    for case in options.cases:
        ratios = [after.rate / before.rate for before, after in zip(off[case], on[case])]
        print(f"{case}: writers keep {median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")


if __name__ == "__main__":
    main()
