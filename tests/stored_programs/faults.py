"""A transfer whose handler ignores every error keeps the total, and no occurrence of an event runs twice, while
proxies and primaries are killed."""
import collections
import contextlib
import os
import pathlib
import random
import signal
import subprocess
import sys
import threading
import time

import pymysql

from . import PROXIES, connect, run, send

sys.path.insert(0, str(pathlib.Path(__file__).parents[2] / "benches"))
from common import cluster

ACCOUNTS = 200
DEADLINE_S = 180
INTERVAL_S = 3
SCHEMA = [
    "CREATE DATABASE faults",
    "USE faults",
    "CREATE TABLE account (id INT PRIMARY KEY, balance INT) SHARD BY HASH (id)",
    "CREATE TABLE tick (id BIGINT AUTO_INCREMENT PRIMARY KEY, at DATETIME(3)) SHARD BY HASH (id)",
    "INSERT INTO account VALUES " + ", ".join(f"({n}, 0)" for n in range(ACCOUNTS)),
    # The callers lock in one order, so one server would raise no error at all.
    """CREATE PROCEDURE transfer(low INT, high INT) BEGIN
         DECLARE caught INT DEFAULT 0;
         DECLARE CONTINUE HANDLER FOR SQLEXCEPTION GET DIAGNOSTICS CONDITION 1 caught = MYSQL_ERRNO;
         START TRANSACTION;
         UPDATE account SET balance = balance - 1 WHERE id = low;
         DO SLEEP(0.01);
         UPDATE account SET balance = balance + 1 WHERE id = high;
         COMMIT;
         SELECT caught;
       END""",
    f"CREATE EVENT ticking ON SCHEDULE EVERY {INTERVAL_S} SECOND DO INSERT INTO tick (at) VALUES (NOW(3))",
]


class Teller(threading.Thread):
    def __init__(self, port):
        super().__init__(daemon=True)
        self.port = port
        self.is_stopped = False
        self.outcomes = collections.Counter()

    def run(self):
        while not self.is_stopped:
            try:
                connection = connect(self.port, "faults")
            except pymysql.MySQLError:
                time.sleep(0.2)
                continue
            while connection.open and not self.is_stopped:
                low, high = sorted(random.sample(range(ACCOUNTS), 2))
                response = send(connection, f"CALL transfer({low}, {high})")
                self.outcomes[f"error {response.error}" if response.error else f"caught {int(response.rows()[0][0])}"] += 1


def restart_proxy(port, cleanup):
    pid = int(cluster.pid_on(port))
    command = pathlib.Path(f"/proc/{pid}/cmdline").read_text().split("\0")[:-1]
    os.kill(pid, signal.SIGKILL)
    time.sleep(1)
    cleanup.callback(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).kill)


def wait_until(what, holds):
    deadline = time.monotonic() + DEADLINE_S
    while not holds():
        assert time.monotonic() < deadline, f"{what} do not resume"
        time.sleep(0.2)


def wait_for_transfers(tellers):
    before = [teller.outcomes["caught 0"] for teller in tellers]
    wait_until("transfers", lambda: all(t.outcomes["caught 0"] > count + 30 for t, count in zip(tellers, before)))


def main(_):
    run(connect(PROXIES[0]), "SET GLOBAL event_scheduler = ON", *SCHEMA)
    tellers = [Teller(port) for port in PROXIES * 3]
    for teller in tellers:
        teller.start()
    with contextlib.ExitStack() as cleanup:
        for port in PROXIES * 2:
            wait_for_transfers(tellers)
            restart_proxy(port, cleanup)
        wait_for_transfers(tellers)
        for primary in cluster.primaries(PROXIES[0]):
            os.kill(int(primary.pid), signal.SIGKILL)
            time.sleep(1)
            wait_for_transfers(tellers)
        for teller in tellers:
            teller.is_stopped = True
            teller.join()
        connection = connect(PROXIES[0], "faults")
        ticks = lambda: int(run(connection, "SELECT COUNT(*) FROM tick")[0][0])
        before = ticks()
        wait_until("events", lambda: ticks() > before + 1)
        outcomes = sum((teller.outcomes for teller in tellers), collections.Counter())
        print(f"{dict(outcomes)}; {ticks()} runs of the event")
        assert run(connection, "SELECT SUM(balance) FROM account FOR UPDATE") == [(b"0",)]
        assert [name for name in outcomes if name.startswith("caught")] == ["caught 0"]
        occurrences = f"SELECT TIMESTAMPDIFF(SECOND, starts, NOW()) DIV {INTERVAL_S} + 1 " \
            "FROM information_schema.events WHERE event_schema = 'faults'"
        assert ticks() <= int(run(connection, occurrences)[0][0])
