"""Random ALTER TABLE statements have the outcome of a plain server, or are refused and change nothing.

SHARDWRIGHT_DDL_STATEMENTS and SHARDWRIGHT_SEED choose their number and the seed.
"""
import os
import random
import re
from collections import Counter
from contextlib import contextmanager, nullcontext

import pymysql

from large_cluster import query, report, wait_for
from stream.case import rebuilding

STATEMENTS_PER_TABLE = 6
REFUSED = (1235, 1846)
# With several flaws, which one is found first depends on the order of the rows.
DATA_ERRORS = {1048, 1062, 1138, 1264, 1265, 1406, 3819, 4025}
COLUMNS = "id INT NOT NULL PRIMARY KEY, a INT, b INT, c VARCHAR(20) COLLATE utf8mb4_bin, d INT, KEY by_d (d)"
RULES = ("SHARD BY HASH (id)", "SHARD BY HASH (id)", "SHARD BY HASH (id)", "SHARD BY REFERENCE", "")
CLAUSES = (
    "ADD n{n} INT",
    "ADD n{n} INT NOT NULL DEFAULT {n} FIRST",
    "ADD n{n} VARCHAR(9) DEFAULT 'x' AFTER id",
    "ADD n{n} TINYINT AS (a + 1) STORED",
    "ADD KEY k{n} ({column})",
    "ADD KEY k{n} (a, c)",
    "ADD UNIQUE u{n} ({column})",
    "ADD UNIQUE u{n} (id, b)",
    "ADD CONSTRAINT c{n} CHECK (a < 100)",
    "ALTER b SET DEFAULT {n}",
    "COMMENT 'version {n}'",
    "CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci",
    "DROP d",
    "DROP KEY by_d",
    "MODIFY a TINYINT",
    "MODIFY a BIGINT",
    "MODIFY b INT NOT NULL",
    "MODIFY b INT UNSIGNED",
    "MODIFY c VARCHAR(4) COLLATE utf8mb4_bin",
    "MODIFY c VARCHAR(90) COLLATE utf8mb4_bin",
    "MODIFY id BIGINT NOT NULL",
    "RENAME COLUMN d TO e{n}",
)
FLAWS = ("a = 1000", "b = NULL", "b = -1", "b = 1", "c = 'too long'", "c = 'V1'", "d = 1")


def attempt(connection, sql):
    """Returns the error's code and message, or None."""
    try:
        query(connection, sql)
    except pymysql.MySQLError as error:
        return error.args
    return None


def state(connection, database):
    create = query(connection, f"SHOW CREATE TABLE {database}.t")[0][1]
    without_rule = re.sub(r"\s*/\*!999990.*", "", create, flags=re.DOTALL)
    return without_rule, Counter(query(connection, f"SELECT * FROM {database}.t"))


def setup_statements(generator):
    rows = ", ".join(f"({n}, {n}, {n}, 'v{n}', {n})" for n in range(1, 21))
    chosen = generator.sample(FLAWS, 3)
    flaws = [f"UPDATE t SET {flaw} WHERE id = {generator.randint(2, 20)}" for flaw in chosen]
    unique = ["ALTER TABLE t ADD UNIQUE by_c (c)"] if generator.random() < 0.3 else []
    return [f"INSERT INTO t VALUES {rows}", *flaws, *unique]


def random_alter(generator, number):
    clauses = generator.sample(CLAUSES, generator.randint(1, 3))
    clauses = [c.format(n=number * 10 + at, column=generator.choice("abcd")) for at, c in enumerate(clauses)]
    return f"ALTER TABLE t {', '.join(clauses)}"


def kind_of(error):
    return error and ("data" if error[0] in DATA_ERRORS else error[0])


def compare(client, reference, sql):
    """Runs a statement on both sides, and returns its kind of outcome."""
    error = attempt(client, sql)
    is_refused = error and error[0] in REFUSED
    expected = None if is_refused else attempt(reference, sql)
    assert is_refused or kind_of(error) == kind_of(expected), f"{sql}: {error} instead of {expected}"
    wanted = state(reference, "reference")
    found = state(client, client.database)
    assert found == wanted, f"{sql}: {error}\n{found}\n{wanted}"
    # The tables of former global indexes are dropped in the background.
    wait_for(f"the jobs of {sql}", lambda: not query(client, "SHOW DDL JOBS"))
    if is_refused:
        report(f"{sql}: {error}")
    return "refused" if is_refused else "failed" if error else "succeeded"


@contextmanager
def reference_server(cluster):
    with cluster.replica.connect() as reference:
        for sql in ("SET sql_log_bin = 0", "DROP DATABASE IF EXISTS reference", "CREATE DATABASE reference"):
            query(reference, sql)
        query(reference, "USE reference")
        yield reference
        query(reference, "DROP DATABASE reference")


def check_alter(cluster, client):
    count = int(os.environ.get("SHARDWRIGHT_DDL_STATEMENTS", 300))
    generator = random.Random(int(os.environ.get("SHARDWRIGHT_SEED", 1)))
    outcomes = Counter()
    with reference_server(cluster) as reference:
        for first in range(0, count, STATEMENTS_PER_TABLE):
            setup = setup_statements(generator)
            for connection, rule in ((client, generator.choice(RULES)), (reference, "")):
                for sql in ("DROP TABLE IF EXISTS t", f"CREATE TABLE t ({COLUMNS}) {rule}", *setup):
                    query(connection, sql)
            is_large = first // STATEMENTS_PER_TABLE % 3 == 1
            with rebuilding(cluster) if is_large else nullcontext():
                for number in range(first, first + STATEMENTS_PER_TABLE):
                    outcomes[compare(client, reference, random_alter(generator, number))] += 1
            cluster.replica.compare(client.database)
    report(f"outcomes: {dict(outcomes)}")
    assert outcomes["failed"] and outcomes["succeeded"] > outcomes["refused"], outcomes
