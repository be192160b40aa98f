#!/usr/bin/env python3
"""Times schema changes through a proxy under cross-shard transfers, and pt-online-schema-change on one server.

Usage: benches/online_ddl.py PROXY_PORT SERVER_PORT [ROWS]

Both ports take the user root without a password on 127.0.0.1. The server is a plain MariaDB with a binlog. The
database online_ddl is replaced on both. Needs PyMySQL and Percona Toolkit.
"""
import itertools
import random
import subprocess
import sys
import threading
import time

import pymysql

CLIENTS = 4
SMALL_ROWS = 1_000
COPY = "MODIFY balance BIGINT NOT NULL"
CHANGES = ["ADD COLUMN note VARCHAR(20)", "MODIFY name VARCHAR(60), ALGORITHM=INSTANT", "ADD INDEX (name)", COPY]


def connect(port):
    return pymysql.connect(host="127.0.0.1", port=port, user="root", autocommit=True).cursor()


def create(port, tables, rule):
    c = connect(port)
    c.execute("DROP DATABASE IF EXISTS online_ddl")
    c.execute("CREATE DATABASE online_ddl")
    for table, rows in tables.items():
        columns = "id INT PRIMARY KEY, balance INT NOT NULL, name VARCHAR(40)"
        c.execute(f"CREATE TABLE online_ddl.{table} ({columns}) {rule}")
        for first in range(0, rows, 5_000):
            ids = range(first, min(first + 5_000, rows))
            values = ",".join(f"({n}, 100, 'customer {n * 7919 % rows}')" for n in ids)
            c.execute(f"INSERT INTO online_ddl.{table} VALUES {values}")


def transfer(port, table, ids, stop, stalls, errors):
    c = connect(port)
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


def measure(label, port, table, rows, change):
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
    print(f"{label:<70} {took:7.2f} s   longest transfer {max(stalls):5.2f} s   errors {errors}", flush=True)
    return took


def main():
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    proxy, server = int(sys.argv[1]), int(sys.argv[2])
    rows = int(sys.argv[3]) if len(sys.argv) > 3 else 1_000_000
    tables = {"small": SMALL_ROWS, "large": rows}
    create(proxy, tables, "SHARD BY HASH (id)")
    create(server, {"large": rows}, "")
    ddl = connect(proxy)
    for change, (table, count) in itertools.product(CHANGES, tables.items()):
        alter = f"ALTER TABLE online_ddl.{table} {change}"
        ours = measure(f"{count} rows: {change}", proxy, table, count, lambda: ddl.execute(alter))
    connect(server).execute("ALTER TABLE online_ddl.large " + ", ".join(CHANGES[::2]))
    dsn = f"h=127.0.0.1,P={server},u=root,D=online_ddl,t=large"
    tool = ["pt-online-schema-change", "--execute", "--quiet", "--alter", COPY, dsn]
    theirs = measure("pt-online-schema-change", server, "large", rows, lambda: subprocess.run(tool, check=True))
    print(f"online rebuild / pt-online-schema-change: {ours / theirs:.2f}x")


if __name__ == "__main__":
    main()
