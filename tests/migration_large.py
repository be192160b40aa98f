#!/usr/bin/env python3
"""Moves a schema of many tables and foreign keys in, back, in again and out, by the guides and under writes.

Fails unless no acknowledged write is lost, every foreign key arrives, and no pause changes a foreign key.
Prints how long each move stops the application, and how long an abandoned attempt stops it.
"""
import argparse
import itertools
import random
import re
import threading
import time
from contextlib import contextmanager
from pathlib import Path

import pymysql

from large_cluster import query, report, run_on_cluster, wait_for
from migration import MySqlCluster, guide

SHARDED = "CREATE SHARDING RULE FOR bank.entries HASH (id);\n"
# Limits that no attempt can meet. On a fast machine, the second needs more tables.
SHORT_PAUSES_MS_PER_TABLE = [3, 7]


def parents_of(table, keys_per_table):
    """The first tables have no parents; every other key has a name of its own."""
    count = int((table + 1) * keys_per_table) - int(table * keys_per_table)
    return [(table + n) % 10 for n in range(count)]


def schema(options):
    yield "DROP DATABASE bank; DROP USER analyst@'127.0.0.%', support, monitor, reporting"
    yield "CREATE DATABASE bank; USE bank; GRANT SELECT, INSERT ON bank.* TO app"
    yield "CREATE TABLE entries (id INT AUTO_INCREMENT PRIMARY KEY, mark INT)"
    for table in range(options.tables - 1):
        items = ["id INT AUTO_INCREMENT PRIMARY KEY", "mark INT", *(f"c{n} INT DEFAULT 1" for n in range(12))]
        parents = parents_of(table - 10, options.keys / (options.tables - 11)) if table >= 10 else []
        for n, parent in enumerate(parents):
            name = f"CONSTRAINT key_{table}_{n} " if (table + n) % 2 else ""
            items.append(f"{name}FOREIGN KEY (c{n}) REFERENCES t{parent} (id)")
        yield f"CREATE TABLE t{table} ({', '.join(items)})"
        yield f"INSERT INTO t{table} (mark) VALUES (NULL), (NULL); DELETE FROM t{table} WHERE id = 2"


class Application(threading.Thread):
    """Inserts into random tables of whichever side accepts it."""

    def __init__(self, cluster, host):
        super().__init__(daemon=True)
        self.cluster = cluster
        self.host = host
        self.acknowledged = []

    def run(self):
        marks = itertools.count(self.host != "db1", 2)
        while True:
            try:
                with self.cluster.login(self.host) as client:
                    while True:
                        time.sleep(0.05)
                        table = random.choice(["entries", f"t{random.randrange(self.cluster.options.tables - 1)}"])
                        mark = next(marks)
                        query(client, f"INSERT INTO {table} (mark) VALUES ({mark})")
                        self.acknowledged.append((time.monotonic(), table, mark))
            except pymysql.MySQLError:
                time.sleep(0.05)

    def await_writes(self):
        goal = len(self.acknowledged) + 10
        wait_for(f"writes on {self.host}", lambda: len(self.acknowledged) >= goal)


def foreign_keys(cluster, name):
    sql = """SELECT table_name, constraint_name, unique_constraint_schema, referenced_table_name
        FROM information_schema.referential_constraints WHERE constraint_schema = 'bank'"""
    with cluster.await_login(name) as server:
        return set(query(server, sql))


def pause_statements(log):
    """Returns the cutover connection's statements from its first LOCK or RENAME to its last RENAME."""
    lines = re.findall(r"^\S+\s+(\d+) Query\t(.*)", log.read_text(errors="replace"), re.MULTILINE)
    renames = [n for n, (_, sql) in enumerate(lines) if sql.startswith("RENAME TABLE")]
    if not renames:
        return []
    own = [sql for thread, sql in lines[: renames[-1] + 1] if thread == lines[renames[-1]][0]]
    return list(itertools.dropwhile(lambda sql: not sql.startswith(("LOCK TABLES", "RENAME TABLE")), own))


class Moves:
    def __init__(self, cluster):
        self.cluster = cluster
        self.applications = {host: Application(cluster, host) for host in ("db1", "p1")}
        self.keys = foreign_keys(cluster, "db1")
        self.numbers = itertools.count()
        report(f"{cluster.options.tables} tables, {len(self.keys)} foreign keys")

    @contextmanager
    def step(self, what, host):
        """Measures a step after which `host` serves, and checks the tables there."""
        log = f"step-{next(self.numbers)}.log"
        servers = ["db1", *self.cluster.shards]
        for name in servers:
            self.cluster.sql(name, f"SET GLOBAL general_log_file = '{log}', GLOBAL general_log = ON")
        began = time.monotonic()
        yield
        self.applications[host].await_writes()
        writes = sorted(write for application in self.applications.values() for write in application.acknowledged)
        times = [began, *(at for at, _, _ in writes if at > began)]
        pause = max(later - earlier for earlier, later in itertools.pairwise(times))
        counts = {}
        for name in servers:
            self.cluster.sql(name, "SET GLOBAL general_log = OFF")
            statements = pause_statements(self.cluster.directory / name / log)
            counts[name] = len(statements)
            assert not [sql for sql in statements if "FOREIGN KEY" in sql]
        report(f"{what}: {pause:.1f} s without writes; statements in the pause: {counts}")
        self.check(host, writes)

    def check(self, host, writes):
        with self.cluster.login(host) as client:
            for table in {table for _, table, _ in writes}:
                marks = {mark for (mark,) in query(client, f"SELECT mark FROM {table}")}
                lost = [mark for _, own, mark in writes if own == table and mark not in marks]
                assert not lost, f"{table} has lost {lost}"
        holders = ["db1"] if host == "db1" else self.cluster.shards
        keys = set().union(*(foreign_keys(self.cluster, name) for name in holders))
        assert keys == self.keys, keys ^ self.keys

    def start(self, arguments):
        output = self.cluster.shell(f"shardctl reshard start {arguments} | tail -20")
        self.cluster.job = re.search(r"reshard cutover (\d+)", output)[1]
        self.cluster.sql("db1", "\n".join(re.findall(r"GRANT .* TO .*;", output)))

    def abandon_attempt(self, pause_ms):
        cluster = self.cluster
        limit = re.search(r'"pause_ms_max": (\d+)', cluster.shardctl("reshard", "status", "--output=json").stdout)[1]
        cluster.shell(f"shardctl reshard set JOB --pause-ms-max {pause_ms}")
        with self.step(f"attempt with a limit of {pause_ms} ms", "db1"):
            cluster.shell(*guide("5. Cut over"), exit_code=1)
        assert "ready for cutover" in cluster.shell("shardctl reshard status JOB --watch")
        cluster.shell(f"shardctl reshard set JOB --pause-ms-max {limit}")

    def cut_over(self, what, host):
        with self.step(what, host):
            self.cluster.shell(*guide("5. Cut over"))


def run(cluster):
    cluster.start()
    cluster.sql("db1", ";\n".join(schema(cluster.options)))
    moves = Moves(cluster)
    for application in moves.applications.values():
        application.start()
    cluster.sql("db1", *guide("Before you start"))
    (register,) = guide("1. Register the server")
    cluster.shell(register.rstrip() + " | tail -3")
    rules = [f"CREATE SHARDING RULE FOR bank.t{n} SINGLE;\n" for n in range(cluster.options.tables - 1)]
    (cluster.directory / "bank.sql").write_text(SHARDED + "".join(rules))
    moves.start("bank --rules bank.sql")
    for each_ms in SHORT_PAUSES_MS_PER_TABLE:
        moves.abandon_attempt(each_ms * cluster.options.tables)
    moves.cut_over("in", "p1")
    with moves.step("back", "db1"):
        cluster.shell(*guide("Go back"))
    moves.start("bank --rules bank.sql")
    moves.cut_over("in again", "p1")
    cluster.shell(*guide("6. Finish"))
    cluster.sql("db1", "DROP DATABASE bank; GRANT ALL ON *.* TO shardwright_manager WITH GRANT OPTION")
    cluster.shell("shardctl shard add old db1 --external")
    moves.start("bank --to-server old")
    moves.cut_over("out", "db1")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bin_dir", type=Path, help="directory with shardwright and shardctl")
    parser.add_argument("mysql_dir", type=Path, help="directory of `tests/servers/mysql.sh get`")
    parser.add_argument("--tables", type=int, default=300)
    parser.add_argument("--keys", type=int, default=400, help="the number of foreign keys")
    parser.set_defaults(shards=2, proxies=2)
    run_on_cluster(parser, MySqlCluster, run)


if __name__ == "__main__":
    main()
