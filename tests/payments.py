#!/usr/bin/env python3
"""Two payments lock a customer and debit an account on another shard, through two proxies and through faults.

    SHARDS=2 benches/production_shape.sh mariadb|mysql tests/payments.py 24400 24401

Without a fault exactly one payment succeeds in each round, and with one the account is never overdrawn.
Also, reports of a minute run under shardwright_consistent_read = ON, beside a writer. Needs ss and pymysql.
"""
import argparse
import contextlib
import os
import pathlib
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pymysql

sys.path.insert(0, str(pathlib.Path(__file__).parent.parent / "benches"))
from common import cluster

DEADLINE_S = 120
RULE = "SHARD BY LIST (id) (PARTITION one VALUES IN (1) ON s1, PARTITION two VALUES IN (2) ON s2)"
BALANCE = "SELECT balance FROM bank.account WHERE id = 2"
threads = ThreadPoolExecutor(16)


class Session:
    """A connection that is replaced after an error."""

    def __init__(self, port):
        self.port = port
        self.cursor = None

    def run(self, *statements):
        try:
            self.cursor = self.cursor or cluster.connect(self.port)
            for sql in statements:
                self.cursor.execute(sql)
            return self.cursor.fetchall()
        except pymysql.MySQLError:
            if self.cursor:
                self.cursor.connection.close()
            self.cursor = None
            raise

    def retry(self, *statements):
        deadline = time.monotonic() + DEADLINE_S
        while time.monotonic() < deadline:
            with contextlib.suppress(pymysql.MySQLError):
                return self.run(*statements)
            time.sleep(0.1)
        return self.run(*statements)


def pay(session):
    """Returns True if the payment was made, False if it was declined, or the error."""
    try:
        [[balance]] = session.run("BEGIN", "SELECT id FROM bank.customer WHERE id = 1 FOR UPDATE", BALANCE)
        if balance >= 100:
            session.run("UPDATE bank.account SET balance = balance - 100 WHERE id = 2",
                        "UPDATE bank.customer SET payments = payments + 1 WHERE id = 1")
        session.run("COMMIT")
        return balance >= 100
    except pymysql.MySQLError as error:
        return error


def play_round(payers):
    payers[0].retry("UPDATE bank.account SET balance = 100 WHERE id = 2")
    outcomes = list(threads.map(pay, payers))
    [[balance]] = payers[0].retry(f"{BALANCE} FOR UPDATE")
    assert balance >= 0, f"the account is overdrawn: {outcomes}"
    assert balance == 0 or True not in outcomes, f"a payment is lost: {outcomes}"
    return outcomes


def play_through(fault, payers):
    """Plays from before a fault until both payers work again."""
    deadline = time.monotonic() + DEADLINE_S
    injected = threads.submit(lambda: (time.sleep(0.2), fault()))
    good_rounds = 0
    while good_rounds < 20:
        outcomes = play_round(payers)
        good_rounds += injected.done() and set(outcomes) == {True, False}
        assert time.monotonic() < deadline, f"payments do not resume: {outcomes}"
    injected.result()


def restart_proxy(port, cleanup):
    pid = int(cluster.pid_on(port))
    command = pathlib.Path(f"/proc/{pid}/cmdline").read_text().split("\0")[:-1]
    os.kill(pid, signal.SIGKILL)
    time.sleep(1)
    cleanup.callback(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).kill)


def report(port, level, begin):
    rows = Session(port).run("SET shardwright_consistent_read = ON",
                             f"SET SESSION TRANSACTION ISOLATION LEVEL {level}",
                             begin, "SELECT amount, SLEEP(60) FROM bank.ledger")
    assert sum(amount for amount, _ in rows) == 0, f"{level}: half a transfer in {rows}"


def write_beside_reports(ports):
    # In a SERIALIZABLE transaction, a report locks its rows as on a single server.
    reports = [threads.submit(report, ports[0], "SERIALIZABLE", "DO 1")]
    for level in ["READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ"]:
        reports += [threads.submit(report, ports[0], level, begin) for begin in ["DO 1", "BEGIN"]]
    writer = Session(ports[1])
    times = []
    while not all(running.done() for running in reports):
        start = time.monotonic()
        writer.run("UPDATE bank.ledger SET amount = amount + IF(id = 1, -1, 1) WHERE id > 0")
        times.append(time.monotonic() - start)
        time.sleep(0.05)
    for finished in reports:
        finished.result()
    assert len(times) > 100, f"only {len(times)} transfers beside the reports"
    print(f"{len(times)} transfers beside {len(reports)} reports; the slowest took {max(times):.3f} s")


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("ports", type=int, nargs=2)
    parser.add_argument("--rounds", type=int, default=1000)
    options = parser.parse_args()
    first, second = options.ports
    Session(first).run("CREATE DATABASE bank", "USE bank",
                       f"CREATE TABLE customer (id INT PRIMARY KEY, payments INT) {RULE}",
                       f"CREATE TABLE account (id INT PRIMARY KEY, balance INT) {RULE}",
                       f"CREATE TABLE ledger (id INT PRIMARY KEY, amount INT) {RULE}",
                       "INSERT INTO customer VALUES (1, 0)", "INSERT INTO account VALUES (2, 0)",
                       "INSERT INTO ledger VALUES (1, 0), (2, 0)")
    for other in options.ports:
        payers = [Session(first), Session(other)]
        for _ in range(options.rounds):
            outcomes = play_round(payers)
            assert set(outcomes) == {True, False}, outcomes
        print(f"ports {first} and {other}: one payment in each of {options.rounds} rounds", flush=True)
    write_beside_reports(options.ports)
    with contextlib.ExitStack() as cleanup:
        for _ in range(5):
            play_through(lambda: restart_proxy(second, cleanup), payers)
        for primary in cluster.primaries(first):
            play_through(lambda: os.kill(int(primary.pid), signal.SIGKILL), payers)
    print("no overdraft beside killed proxies and failovers")


main()
