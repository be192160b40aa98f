"""Runs sysbench on local servers with capped CPUs, for the other benchmarks.

The proxy and the plain server take root with the password in PASSWORD (default none). A cap is PERCENT of a
core (default 20; 0 for none), so that the server is the bottleneck, as on its own machine.
Needs root, sysbench, ss and pymysql.
"""
import atexit
import collections
import os
import pathlib
import re
import statistics
import subprocess
import time

import pymysql

HERE = pathlib.Path(__file__).parent
PASSWORD = os.environ.get("PASSWORD", "")
PERCENT = os.environ.get("PERCENT", "20")

Primary = collections.namedtuple("Primary", "shard port pid")
# Transactions per second, CPU microseconds per transaction, and transactions retried after a lock conflict.
Result = collections.namedtuple("Result", "rate server_us proxy_us retries")


def connect(port, password=PASSWORD):
    return pymysql.connect(host="127.0.0.1", port=port, user="root", password=password, autocommit=True,
                           ssl_disabled=True).cursor()


def recreate(port, database):
    cursor = connect(port)
    for verb in ("drop database if exists", "create database", "use"):
        cursor.execute(f"{verb} {database}")
    return cursor


def pid_on(port):
    return re.search(r"pid=(\d+)", subprocess.check_output(["ss", "-ltnp", f"sport = :{port}"], text=True))[1]


def primaries(proxy_port):
    cursor = connect(proxy_port)
    cursor.execute("show shards")
    return [Primary(row[0], int(row[2]), pid_on(row[2])) for row in cursor.fetchall()]


def cpu(pids):
    ticks = (pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13] for pid in pids)
    return sum(int(t) for pair in ticks for t in pair) / os.sysconf("SC_CLK_TCK")


def cap(pids):
    """Caps each process until this one exits."""
    if PERCENT == "0":
        return
    shell = ["bash", "-c", '. "$0"; "$@"', HERE / "cpu_cap.sh"]
    for pid in pids:
        subprocess.run([*shell, "cap", pid, pid, PERCENT], check=True)
        atexit.register(subprocess.run, [*shell, "free", pid])


def sysbench_command(port, *arguments):
    login = ["--mysql-host=127.0.0.1", f"--mysql-port={port}", "--mysql-user=root",
             f"--mysql-password={PASSWORD}"]
    return ["sysbench", *login, *arguments]


def sysbench(port, *arguments):
    done = subprocess.run(sysbench_command(port, *arguments), stdout=subprocess.PIPE, text=True)
    if done.returncode or "FATAL" in done.stdout:
        raise SystemExit(f"sysbench failed on port {port}:\n{done.stdout}")
    return done.stdout


def measure(port, arguments, servers, proxies=()):
    """Runs sysbench, and charges it with the CPU time of the processes `servers` and `proxies`."""
    servers_before = cpu(servers)
    proxies_before = cpu(proxies)
    out = sysbench(port, *arguments, "run")
    count, rate = re.search(r"transactions: +(\d+) +\(([\d.]+)", out).groups()
    to_us = 1e6 / max(int(count), 1)
    result = Result(rate=float(rate),
                    server_us=(cpu(servers) - servers_before) * to_us,
                    proxy_us=(cpu(proxies) - proxies_before) * to_us,
                    retries=int(re.search(r"ignored errors: +(\d+)", out)[1]))
    time.sleep(1)  # keeps this run's cleanup out of the next one
    return result


def medians(results):
    return Result(*map(statistics.median, zip(*results)))
