"""Runs sysbench on the proxies and servers of cluster.py."""
import collections
import contextlib
import pathlib
import re
import subprocess
import tempfile
import time

import pymysql

from . import cluster

TRANSFER = pathlib.Path(__file__).with_name("transfer.lua")

# Transactions per second, CPU microseconds per transaction, and transactions retried after a lock conflict.
Result = collections.namedtuple("Result", "rate server_us proxy_us retries")


def command(port, *arguments):
    login = ["--mysql-host=127.0.0.1", f"--mysql-port={port}", "--mysql-user=root",
             f"--mysql-password={cluster.password_of(port)}"]
    return ["sysbench", *login, *arguments]


def run(port, *arguments, verb="run"):
    done = subprocess.run(command(port, *arguments, verb), stdout=subprocess.PIPE, text=True)
    if done.returncode or "FATAL" in done.stdout:
        raise SystemExit(f"sysbench failed on port {port}:\n{done.stdout}")
    return done.stdout


def prepare(port, database, rows, tables=1, rule="hash (id)"):
    """Creates the tables of the oltp tests, and returns the options that select them."""
    cursor = cluster.recreate(port, database)
    if port == cluster.PROXY:
        for table in range(1, tables + 1):
            with contextlib.suppress(pymysql.MySQLError):  # an earlier run's rule outlives its database
                cursor.execute(f"drop sharding rule for {database}.sbtest{table}")
            cursor.execute(f"create sharding rule for {database}.sbtest{table} {rule}")
    options = [f"--mysql-db={database}", f"--tables={tables}", f"--table-size={rows}"]
    run(port, "oltp_read_write", *options, verb="prepare")
    return options


def count_and_rate(output, of="transactions"):
    count, rate = re.search(rf"{of}: +(\d+) +\(([\d.]+)", output).groups()
    return int(count), float(rate)


def rate(port, *arguments):
    return count_and_rate(run(port, *arguments))[1]


def measure(port, arguments, servers, proxies=()):
    """Runs sysbench, and charges it with the CPU time of the processes `servers` and `proxies`."""
    servers_before = cluster.cpu(servers)
    proxies_before = cluster.cpu(proxies)
    output = run(port, *arguments)
    count, per_second = count_and_rate(output)
    to_us = 1e6 / max(count, 1)
    result = Result(rate=per_second,
                    server_us=(cluster.cpu(servers) - servers_before) * to_us,
                    proxy_us=(cluster.cpu(proxies) - proxies_before) * to_us,
                    retries=int(re.search(r"ignored errors: +(\d+)", output)[1]))
    time.sleep(1)  # keeps this run's cleanup out of the next one
    return result


class Load:
    """Runs sysbench during a `with` block, and afterwards has the longest transaction in `longest_ms`."""

    def __init__(self, port, *arguments):
        self.command = command(port, *arguments, "--time=0", "--report-interval=1", "--percentile=100", "run")

    def __enter__(self):
        self.output = tempfile.TemporaryFile("w+")
        self.process = subprocess.Popen(self.command, stdout=self.output)
        return self

    def __exit__(self, error, *_):
        has_failed = self.process.poll() is not None
        self.process.kill()
        self.process.wait()
        with self.output:
            self.output.seek(0)
            output = self.output.read()
        if has_failed or "FATAL" in output:
            raise SystemExit(f"sysbench failed:\n{output}")
        if not error:
            self.longest_ms = max(map(float, re.findall(r"\(ms,100%\): ([\d.]+)", output)))
