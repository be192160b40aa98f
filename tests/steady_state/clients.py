"""Paced clients, and the failures that a run collects instead of ending."""
import contextlib
import itertools
import math
import threading
import time
import traceback
from collections import Counter

import pymysql

from large_cluster import TIMEOUT_S, report, wait_for

# Applications retry these (docs/guides/transactions.md): a deadlock, and a snapshot older than a cutover.
RETRIED_ERRORS = {1213, 1412}
RETRIED_SHARE_MAX = 0.05


class Failures:
    """Counts the failures of each kind, with the first message, and knows when errors are expected."""

    def __init__(self):
        self.lock = threading.Lock()
        self.counts = Counter()
        self.messages = {}
        # The start and end of each failover, in Unix seconds.
        self.failovers = []

    def __len__(self):
        return self.counts.total()

    def add(self, kind, message):
        with self.lock:
            self.counts[kind] += 1
            self.messages.setdefault(kind, message)
            if self.counts[kind] <= 5:
                report(f"FAILURE of {kind}: {message}")

    @contextlib.contextmanager
    def collect(self, kind):
        try:
            yield
        except Exception as error:
            self.add(kind, describe(error))

    @contextlib.contextmanager
    def failover(self):
        period = [time.time(), math.inf]
        self.failovers.append(period)
        try:
            yield
        finally:
            period[1] = time.time()

    def overlaps_failover(self, began, ended=math.inf):
        return any(start <= ended and began <= end for start, end in self.failovers)

    def check(self):
        lines = [f"{kind}, {count} times; first: {self.messages[kind]}" for kind, count in self.counts.items()]
        assert not lines, "\n".join(["the run has failed:", *lines])


def describe(error):
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if "steady_state" in frame.filename]
    return f"{type(error).__name__} in {frames[-1].name}, line {frames[-1].lineno}: {error}"


class Client(threading.Thread):
    """Takes turns at its operations, one in each period. With `connect`, they get a lasting connection.

    The rate does not depend on the response times, so neither does the size of what is retained for a fixed time.
    """

    def __init__(self, failures, name, operations, period_s, connect=None):
        super().__init__(name=name, daemon=True)
        self.failures = failures
        self.operations = operations
        self.period_s = period_s
        self.connect = connect
        self.connection = None
        self.done = Counter()
        self.retried = Counter()
        self.failover_errors = Counter()
        self.stopping = threading.Event()

    def run(self):
        for operation in itertools.cycle(self.operations):
            due = time.monotonic() + self.period_s
            self.attempt(operation)
            if self.stopping.wait(max(due - time.monotonic(), 0)):
                break
        self.disconnect()

    def attempt(self, operation):
        began = time.time()
        try:
            if self.connect:
                self.connection = self.connection or self.connect()
                operation(self.connection)
            else:
                operation()
            self.done[operation.__name__] += 1
        except Exception as error:
            self.disconnect()
            self.record(operation, error, began)

    def disconnect(self):
        if self.connection and self.connection.open:
            self.connection.close()
        self.connection = None

    def record(self, operation, error, began):
        """A wrong result is a failure during a failover too."""
        code = error.args[0] if isinstance(error, pymysql.MySQLError) and error.args else None
        if code is not None and self.failures.overlaps_failover(began):
            self.failover_errors[code] += 1
        elif code in RETRIED_ERRORS:
            self.retried[code] += 1
        else:
            self.failures.add(f"{operation.__name__} ({code or type(error).__name__})", describe(error))


def await_progress(clients):
    """Waits until each lasting connection has been used twice, so that none has yet to notice a failover."""
    goals = {client: client.done.total() + 2 for client in clients if client.connect}
    for client, goal in goals.items():
        wait_for(f"the client `{client.name}`", lambda: client.done.total() >= goal)


def check_clients(clients):
    """Waits for the clients to stop, and fails if one was rarely served."""
    for client in clients:
        client.join(TIMEOUT_S)
    problems = []
    for client in clients:
        errors = f"retried {dict(client.retried)}, in failovers {dict(client.failover_errors)}"
        report(f"{client.name}: {client.done.total()} operations; errors {errors}")
        if client.is_alive():
            problems.append(f"{client.name} hangs")
        if missing := {operation.__name__ for operation in client.operations} - client.done.keys():
            problems.append(f"{client.name} never completed {missing}")
        if client.retried.total() > 1 + RETRIED_SHARE_MAX * client.done.total():
            problems.append(f"{client.name} had to retry too often")
    assert not problems, "; ".join(problems)
