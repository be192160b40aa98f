#!/usr/bin/env python3
"""A distributed transaction of a million rows is committed, rolled back to a savepoint, and loses its proxy.

    SHARDS=2 benches/production_shape.sh mariadb|mysql tests/large_transactions.py 24400 24401

Its rows must end right, no shard may fail over, and transfers on another table must go on. Prints how long each
case took, and what the transfers noticed of it. Needs ss and pymysql.
"""
import argparse
import collections
import contextlib
import os
import pathlib
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time

import pymysql

sys.path.insert(0, str(pathlib.Path(__file__).parent.parent / "benches"))
from common import cluster

DEADLINE_S = 1200
ACCOUNTS = 1000
# Lock wait timeout and deadlock.
RETRYABLE = {1205, 1213}
CHANGE_ALL = "UPDATE bank.loan SET interest = interest + 1"


def run(cursor, *statements):
    for sql in statements:
        cursor.execute(sql)
    return cursor.fetchall()


class Transfers(threading.Thread):
    """Moves money between accounts, and records the errors and the longest transfer."""

    def __init__(self, port):
        super().__init__(daemon=True)
        self.cursor = cluster.connect(port)
        self.is_stopped = False
        self.count = 0
        self.longest_s = 0
        self.errors = collections.Counter()

    def run(self):
        while not self.is_stopped:
            low, high = sorted(random.sample(range(ACCOUNTS), 2))
            start = time.monotonic()
            try:
                run(self.cursor, "BEGIN", f"UPDATE bank.account SET balance = balance - 1 WHERE id = {low}",
                    f"UPDATE bank.account SET balance = balance + 1 WHERE id = {high}", "COMMIT")
                self.count += 1
            except pymysql.MySQLError as error:
                self.errors[error.args] += 1
            self.longest_s = max(self.longest_s, time.monotonic() - start)
            time.sleep(0.02)


@contextlib.contextmanager
def beside_transfers(name, port):
    transfers = Transfers(port)
    transfers.start()
    start = time.monotonic()
    yield
    transfers.is_stopped = True
    transfers.join()
    print(f"{name}: {time.monotonic() - start:.0f} s; {transfers.count} transfers, the longest "
          f"{transfers.longest_s:.1f} s, {transfers.errors.total()} errors", flush=True)
    assert {error[0] for error in transfers.errors} <= RETRYABLE, transfers.errors
    assert run(cluster.connect(port), "SELECT SUM(balance) FROM bank.account") == ((0,),)


def load(port, rows):
    run(cluster.recreate(port, "bank"), "SET GLOBAL local_infile = ON",
        "CREATE TABLE account (id INT PRIMARY KEY, balance INT) SHARD BY HASH (id)",
        "CREATE TABLE loan (id INT PRIMARY KEY, interest INT, holder CHAR(40)) SHARD BY HASH (id)",
        "INSERT INTO account VALUES " + ", ".join(f"({n}, 0)" for n in range(ACCOUNTS)))
    loader = pymysql.connect(host="127.0.0.1", port=port, user="root", password=cluster.PASSWORD,
                             autocommit=True, ssl_disabled=True, local_infile=True).cursor()
    with tempfile.NamedTemporaryFile("w") as file:
        file.writelines(f"{n}\t0\t{n:040}\n" for n in range(rows))
        file.flush()
        loader.execute(f"LOAD DATA LOCAL INFILE '{file.name}' INTO TABLE bank.loan")


def settled_interest(port):
    """Waits until rows on all shards can be changed, and returns the interest that every loan then has."""
    deadline = time.monotonic() + DEADLINE_S
    cursor = cluster.connect(port)
    while True:
        try:
            run(cursor, "BEGIN", "UPDATE bank.loan SET holder = '' WHERE id < 100", "ROLLBACK")
            [[least, most]] = run(cursor, "SELECT MIN(interest), MAX(interest) FROM bank.loan")
            assert least == most, f"half a transaction: {least} to {most}"
            return least
        except pymysql.MySQLError:
            run(cursor, "ROLLBACK")
            if time.monotonic() > deadline:
                raise
            time.sleep(1)


def wait_for_prepare(primaries, commit):
    """Returns when a server prepares the large transaction, or has done so."""
    servers = [cluster.connect(primary.port) for primary in primaries]
    large = "SELECT trx_mysql_thread_id FROM information_schema.INNODB_TRX ORDER BY trx_rows_modified DESC LIMIT 1"
    threads = [run(server, large)[0][0] for server in servers]
    commit.start()
    while commit.is_alive():
        for server, thread in zip(servers, threads):
            if run(server, f"SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = {thread} "
                           "AND INFO REGEXP 'COMMIT|XA PREPARE'"):
                return
    raise AssertionError("the commit ended before it could be interrupted")


def proxy_killer(port, cleanup):
    """Returns a function that kills the proxy without delay, and starts it again."""
    pid = int(cluster.pid_on(port))
    command = pathlib.Path(f"/proc/{pid}/cmdline").read_text().split("\0")[:-1]

    def kill():
        os.kill(pid, signal.SIGKILL)
        time.sleep(1)
        cleanup.callback(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).kill)

    return kill


def try_commit(cursor):
    with contextlib.suppress(pymysql.OperationalError):
        cursor.execute("COMMIT")


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("ports", type=int, nargs=2)
    parser.add_argument("--rows", type=int, default=1_000_000)
    options = parser.parse_args()
    first, second = options.ports
    primaries = cluster.primaries(first)
    load(first, options.rows)
    with beside_transfers("commit", second):
        run(cluster.connect(first), "BEGIN", CHANGE_ALL, "COMMIT")
        assert settled_interest(second) == 1
    with beside_transfers("rollback to a savepoint", second):
        run(cluster.connect(first), "BEGIN", "UPDATE bank.loan SET holder = 'kept' WHERE id BETWEEN 100 AND 199",
            "SAVEPOINT before_interest", CHANGE_ALL, "ROLLBACK TO before_interest", "COMMIT")
        assert settled_interest(second) == 1
        assert run(cluster.connect(second), "SELECT COUNT(*) FROM bank.loan WHERE holder = 'kept'") == ((100,),)
    with contextlib.ExitStack() as cleanup:
        with beside_transfers("proxy killed before COMMIT", second):
            cursor = cluster.connect(first)
            run(cursor, "BEGIN", CHANGE_ALL)
            proxy_killer(first, cleanup)()
            assert settled_interest(second) == 1
        with beside_transfers("proxy killed in COMMIT", second):
            cursor = cluster.connect(first)
            run(cursor, "BEGIN", CHANGE_ALL)
            kill = proxy_killer(first, cleanup)
            wait_for_prepare(primaries, threading.Thread(target=try_commit, args=[cursor]))
            kill()
            print("it was", {1: "rolled back", 2: "committed"}[settled_interest(second)])
    assert cluster.primaries(second) == primaries, "a shard has failed over"


main()
