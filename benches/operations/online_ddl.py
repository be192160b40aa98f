#!/usr/bin/env python3
"""Time of schema changes under cross-shard transfers in mode `compensating`, and the longest transfer.

The baseline of the rebuild is pt-online-schema-change on one server. Needs Percona Toolkit.
"""
import collections
import itertools
import random
import subprocess
import threading
import time

import pymysql

from common import cluster, rounds
from common.cluster import PLAIN, PROXY

CLIENTS = 4
SMALL_ROWS = 1_000
COPY = "MODIFY balance BIGINT NOT NULL"
IN_PLACE = ["ADD COLUMN note VARCHAR(20)", "ADD INDEX (name)"]
TOOL = "pt-online-schema-change"

Result = collections.namedtuple("Result", "seconds longest_transfer errors")


def create(port, tables, rule):
    c = cluster.recreate(port, "online_ddl")
    for table, rows in tables.items():
        columns = "id INT PRIMARY KEY, balance INT NOT NULL, name VARCHAR(40)"
        c.execute(f"CREATE TABLE online_ddl.{table} ({columns}) {rule}")
        for first in range(0, rows, 5_000):
            ids = range(first, min(first + 5_000, rows))
            values = ",".join(f"({n}, 100, 'customer {n * 7919 % rows}')" for n in ids)
            c.execute(f"INSERT INTO online_ddl.{table} VALUES {values}")


def transfer(port, table, ids, stop, stalls, errors):
    c = cluster.connect(port)
    while not stop.wait(0.02):
        began = time.monotonic()
        try:
            c.execute("BEGIN")
            for account, change in zip(random.sample(ids, 2), [-1, 1]):
                c.execute(f"UPDATE online_ddl.{table} SET balance = balance + {change} WHERE id = {account}")
            c.execute("COMMIT")
        except pymysql.MySQLError as error:
            errors.append(error.args[0])
            c.execute("ROLLBACK")
        stalls.append(time.monotonic() - began)


def measure(port, table, rows, change):
    stop, stalls, errors = threading.Event(), [], []
    # Each client has its own accounts, so that every error is due to the change.
    arguments = [(port, table, range(n, rows, CLIENTS), stop, stalls, errors) for n in range(CLIENTS)]
    clients = [threading.Thread(target=transfer, args=own) for own in arguments]
    for client in clients:
        client.start()
    time.sleep(1)
    began = time.monotonic()
    try:
        change()
        took = time.monotonic() - began
        time.sleep(1)
    finally:
        stop.set()
    for client in clients:
        client.join()
    return Result(took, max(stalls), errors)


def run_on_cluster(tables):
    create(PROXY, tables, "SHARD BY HASH (id)")
    ddl = cluster.connect(PROXY, database="online_ddl")
    for change, (table, rows) in itertools.product([*IN_PLACE, COPY], tables.items()):
        alter = f"ALTER TABLE {table} {change}"
        yield f"{rows} rows: {change}", measure(PROXY, table, rows, lambda: ddl.execute(alter))


def run_tool(rows):
    create(PLAIN, {"large": rows}, "")
    cluster.connect(PLAIN).execute("ALTER TABLE online_ddl.large " + ", ".join(IN_PLACE))
    dsn = f"h=127.0.0.1,P={PLAIN},u=root,p={cluster.PASSWORD},D=online_ddl,t=large"
    command = [TOOL, "--execute", "--quiet", "--no-version-check", "--recursion-method=none", "--alter", COPY, dsn]
    return measure(PLAIN, "large", rows, lambda: subprocess.run(command, check=True))


def main():
    options = rounds.options(__doc__, rows=1_000_000)
    cluster.change_setting("transaction_mode", "compensating")
    results = collections.defaultdict(list)
    for _ in range(options.rounds):
        for label, result in run_on_cluster({"small": SMALL_ROWS, "large": options.rows}):
            results[label].append(result)
        results[TOOL].append(run_tool(options.rows))
    for label, series in results.items():
        rounds.report(label, (result.seconds for result in series), " s")
        rounds.report("  longest transfer", (result.longest_transfer for result in series), " s")
        print("  errors of transfers:", [error for result in series for error in result.errors])
    ours, theirs = ([result.seconds for result in results[label]] for label in (f"{options.rows} rows: {COPY}", TOOL))
    rounds.report(f"rebuild time, relative to {TOOL}", rounds.ratios(ours, theirs), "x")


main()
