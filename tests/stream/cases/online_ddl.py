"""The operations in MySQL's online DDL tables, on a sharded table with a global index, a foreign key and a
trigger, beside a plain server."""
from large_cluster import query
from stream.case import rebuilding
from stream.cases.random_ddl import compare, reference_server

ROWS = ", ".join(f"({n}, {n % 3 + 1}, 'm{n}', {n}, 'v{n}', 'a', {n}, {n})" for n in range(1, 21))
SETUP = (
    "DROP TABLE IF EXISTS t, r",
    "CREATE TABLE r (id INT PRIMARY KEY) /*!999990 SHARD BY REFERENCE */",
    """CREATE TABLE t (id INT PRIMARY KEY, r INT, mail VARCHAR(20), a INT, c VARCHAR(20), e ENUM('a', 'b'),
        d INT, n INT, UNIQUE by_mail (mail), KEY by_d (d), KEY by_r (r),
        CONSTRAINT to_r FOREIGN KEY (r) REFERENCES r (id)) CHARSET latin1 /*!999990 SHARD BY HASH (id) */""",
    "CREATE TRIGGER doubles BEFORE INSERT ON t FOR EACH ROW SET NEW.n = 2 * NEW.n",
    "INSERT INTO r VALUES (1), (2), (3)",
    f"INSERT INTO t VALUES {ROWS}",
)
OPERATIONS = (
    "ADD INDEX by_a (a)",
    "RENAME INDEX by_a TO on_a",
    "DROP INDEX on_a",
    "DROP INDEX by_d, ADD INDEX by_d (d) USING BTREE",
    "ADD UNIQUE by_c (c)",
    "DROP INDEX by_c",
    "RENAME INDEX by_mail TO on_mail",
    "ADD FULLTEXT words (c)",
    "DROP INDEX words",
    "DROP PRIMARY KEY, ADD PRIMARY KEY (id, a)",
    "DROP PRIMARY KEY",
    "ADD PRIMARY KEY (id)",
    "ADD x INT",
    "RENAME COLUMN x TO y",
    "MODIFY y INT FIRST",
    "DROP y",
    "ALTER d SET DEFAULT 7",
    "ALTER d DROP DEFAULT",
    "MODIFY d BIGINT",
    "MODIFY c VARCHAR(40)",
    "MODIFY mail VARCHAR(40)",
    "CHANGE mail address VARCHAR(40)",
    "MODIFY d BIGINT NOT NULL",
    "MODIFY d BIGINT NULL",
    "MODIFY e ENUM('a', 'b', 'c')",
    "ADD s INT AS (a + 1) STORED",
    "MODIFY s INT AS (a + 1) STORED FIRST",
    "DROP s",
    "ADD v INT AS (a + 1) VIRTUAL",
    "DROP v",
    "ADD CONSTRAINT positive CHECK (a > 0)",
    "DROP CONSTRAINT positive",
    "DROP FOREIGN KEY to_r",
    "ADD CONSTRAINT to_r FOREIGN KEY (r) REFERENCES r (id)",
    "ROW_FORMAT = COMPRESSED",
    "KEY_BLOCK_SIZE = 8",
    "STATS_PERSISTENT = 0, STATS_SAMPLE_PAGES = 20",
    "CONVERT TO CHARACTER SET utf8mb4",
    "FORCE",
    "ENGINE = InnoDB",
    "MODIFY id BIGINT NOT NULL",
    "RENAME COLUMN id TO t_id",
    "RENAME COLUMN t_id TO id",
    # Last: after a rebuild, as after a dump, MySQL goes on showing a column's own character set.
    "CHARACTER SET latin1",
)


def try_operations(cluster, client):
    with reference_server(cluster) as reference:
        for connection in (client, reference):
            for sql in SETUP:
                query(connection, sql)
        outcomes = {one: compare(client, reference, f"ALTER TABLE t {one}") for one in OPERATIONS}
    assert set(outcomes.values()) == {"succeeded"}, [item for item in outcomes.items() if item[1] != "succeeded"]


def check_on_a_small_table(cluster, client):
    try_operations(cluster, client)


def check_on_a_large_table(cluster, client):
    with rebuilding(cluster):
        try_operations(cluster, client)
