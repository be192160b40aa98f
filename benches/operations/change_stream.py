#!/usr/bin/env python3
"""What the change stream costs the writers, and how far a consumer lags behind them.

Rounds alternate between the stream off, and on with a consumer on the second proxy. The primaries have capped CPUs.
The lag runs from a commit's response to its arrival at the consumer. A case is one of common/bank.lua.
"""
import collections
import contextlib
import re
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from statistics import median

from pymysql.constants import COMMAND

from common import bank, cluster, rounds, sysbench
from common.cluster import PROXY, shardctl

PROBE = re.compile(rb"<probe (\d+)>")
PROBE_BYTES_MAX = 32
PROBE_INTERVAL_S = 0.07
CONSUMER_SERVER_ID = 7001

Round = collections.namedtuple("Round", "rate lags_ms")


class Consumer:
    """Reads the stream from its end without decoding it, and notes when each probe arrives."""

    def __init__(self, port):
        cursor = cluster.connect(port)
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
    cursor = cluster.connect(port)
    commits = {}
    while not load.done():
        number = time.monotonic_ns()
        cursor.execute(f"insert into bank.entry (account_id, note) values ({number}, '<probe {number}>')")
        commits[number] = time.monotonic()
        time.sleep(PROBE_INTERVAL_S)
    return commits


@contextlib.contextmanager
def stream():
    shardctl("stream", "enable", "--yes")
    with contextlib.closing(Consumer(cluster.SECOND_PROXY)) as consumer:
        yield consumer
    shardctl("stream", "disable", "--yes")


def idle_lag_ms(consumer, seconds):
    return median(consumer.lags_ms(probe(PROXY, ThreadPoolExecutor().submit(time.sleep, seconds))))


def report(case, on, off):
    rounds.compare(f"{case}: throughput relative to no stream", [r.rate for r in on], [r.rate for r in off], "/s", 0)
    rounds.report("  median lag", (median(r.lags_ms) for r in on), " ms", 0)
    rounds.report("  longest lag", (max(r.lags_ms) for r in on), " ms", 0)


def main():
    options = rounds.options(__doc__, seconds=4, cases=["update", "transfer"])
    primaries = [primary.pid for primary in cluster.primaries()]

    def run(case, consumer=None):
        arguments = [*bank.workload(case), bank.clients(primaries), f"--time={options.seconds}"]
        load = ThreadPoolExecutor().submit(sysbench.rate, PROXY, *arguments)
        commits = probe(PROXY, load)
        lags_ms = consumer.lags_ms(commits) if consumer else []
        time.sleep(1)  # keeps this run's cleanup out of the next one
        return Round(load.result(), lags_ms)

    bank.load(PROXY)
    run("transfer")  # opens the pools and warms the caches
    with stream() as consumer:
        lags_ms = [idle_lag_ms(consumer, options.seconds / 2) for _ in range(options.rounds)]
    rounds.report("median lag without other load", lags_ms, " ms", 0)
    cluster.cap(primaries)
    off = collections.defaultdict(list)
    on = collections.defaultdict(list)
    for _ in range(options.rounds):
        for case in options.cases:
            off[case].append(run(case))
        with stream() as consumer:
            for case in options.cases:
                on[case].append(run(case, consumer))
    for case in options.cases:
        report(case, on[case], off[case])


main()
