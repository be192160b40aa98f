"""Two large tables, writers that change them, and the check that they have the right rows."""
import itertools
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pymysql
from large_cluster import query

from large_tables.cluster import connect, run_on

BATCH = 10_000
LARGE_ROWS = 20
LARGE_ROW_BYTES = 3 << 20
# The ids that the writers insert begin here.
WRITTEN_FROM = 1 << 40
ENTRY = """CREATE TABLE big.entry (account BIGINT, id BIGINT, amount INT NOT NULL, ref CHAR(32), note VARCHAR(200),
    PRIMARY KEY (account, id), KEY (amount)) SHARD BY HASH (account) ON (s1)"""
EVENT = """CREATE TABLE big.event (day DATE, id BIGINT, amount INT NOT NULL, ref CHAR(32), note LONGTEXT,
    PRIMARY KEY (day, id)) SHARD BY RANGE (day) (PARTITION a VALUES LESS THAN ('2026-02-01') ON s1,
    PARTITION b VALUES LESS THAN ('2026-03-01') ON s2, PARTITION c VALUES LESS THAN ('2026-04-01') ON s1)"""
# The first column of each table's key.
LEADING_COLUMNS = {"entry": "account", "event": "day"}


def fill(port, table, ids, leading):
    """Inserts rows directly on a server. `leading` is the first column, as an expression of `id`."""
    with connect(port) as server:
        for first in range(ids.start, ids.stop, BATCH):
            numbers = f"SELECT n + {first} AS id FROM big.number WHERE n + {first} < {ids.stop}"
            values = f"{leading}, id, 0, LEFT(SHA2(id, 256), 32), SHA2(id, 512)"
            query(server, f"INSERT INTO big.{table} SELECT {values} FROM ({numbers}) AS numbers")


def create_database(cluster):
    cluster.sql("CREATE DATABASE big", "CREATE TABLE big.number (n INT PRIMARY KEY) SHARD BY REFERENCE")
    cluster.sql("INSERT INTO big.number VALUES " + ", ".join(f"({n})" for n in range(BATCH)))


class LargeTables:
    """Half of the rows are in each table. A tenth of `entry` has one key, and most of `event` one range."""

    def __init__(self, cluster, rows):
        self.cluster = cluster
        self.rows = rows // 2
        self.writers = Writers(self)
        self.checksums = {}

    def load(self):
        cluster, rows = self.cluster, self.rows
        create_database(cluster)
        cluster.sql(ENTRY, EVENT)
        s1, s2 = cluster.primaries()
        account = f"IF(id < {rows // 10}, 0, id DIV 10)"
        with ThreadPoolExecutor() as pool:
            middle = pool.submit(fill, s2, "event", range(BATCH, rows - BATCH), "'2026-02-01'")
            fill(s1, "entry", range(rows), account)
            fill(s1, "event", range(BATCH), "'2026-01-01'")
            fill(s1, "event", range(rows - BATCH, rows), "'2026-03-01'")
            middle.result()
        for row in range(BATCH, BATCH + LARGE_ROWS):
            note = f"REPEAT(ref, {LARGE_ROW_BYTES // 32})"
            run_on(s2, f"UPDATE big.event SET note = {note} WHERE day = '2026-02-01' AND id = {row}")
        self.checksums = {table: self.summary(cluster.proxies[0], table)["checksum"] for table in LEADING_COLUMNS}

    def leading_value(self, table, row):
        if table == "entry":
            return 0 if row < self.rows // 10 else row // 10
        month = 1 if row < BATCH else 2 if row < self.rows - BATCH else 3
        return f"'2026-{month:02}-01'"

    def summary(self, port, table):
        """Returns the checksum of what no writer changes, and the sum of the amounts."""
        row = f"CRC32(CONCAT_WS(',', {LEADING_COLUMNS[table]}, id, ref, note))"
        sql = f"SELECT SUM(IF(id < {WRITTEN_FROM}, {row}, 0)), SUM(amount) FROM big.{table}"
        checksum, amount = run_on(port, sql)[0]
        return {"checksum": checksum, "amount": amount}

    def check(self, port, acknowledged=None):
        """Asserts that the tables have the loaded rows, and all writes since `acknowledged` or by now."""
        acknowledged = acknowledged or self.writers.acknowledged()
        for table, checksum in self.checksums.items():
            found = self.summary(port, table)
            assert found["checksum"] == checksum, f"the rows of {table} have changed"
            sent = self.writers.sent[table]
            assert acknowledged[table] <= found["amount"] <= sent, (table, acknowledged[table], found, sent)

    def gigabytes(self, *tables):
        """Returns the size of the rows and indexes on all primaries."""
        names = ", ".join(f"'{table}'" for table in tables)
        analyze = "ANALYZE LOCAL TABLE " + ", ".join(f"big.{table}" for table in tables)
        sql = f"""SELECT SUM(DATA_LENGTH + INDEX_LENGTH) FROM information_schema.TABLES
            WHERE TABLE_SCHEMA = 'big' AND TABLE_NAME IN ({names})"""
        return sum(int(run_on(port, analyze, sql)[0][0]) for port in self.cluster.primaries()) / 1e9


class Writers:
    """One thread for each table, each through its own proxy. Every statement adds 1 to the amounts."""

    def __init__(self, tables):
        self.tables = tables
        self.sent = dict.fromkeys(LEADING_COLUMNS, 0)
        self.failed = dict.fromkeys(LEADING_COLUMNS, 0)
        self.done = dict.fromkeys(LEADING_COLUMNS, 0)

    def start(self):
        for table, port in zip(LEADING_COLUMNS, self.tables.cluster.proxies):
            threading.Thread(target=self.write, args=[table, port], daemon=True).start()

    def acknowledged(self):
        return dict(self.done)

    def statement(self, table, number):
        row = random.randrange(self.tables.rows)
        leading = self.tables.leading_value(table, row)
        if number % 4 == 0:
            new = WRITTEN_FROM + number
            return f"INSERT INTO big.{table} VALUES ({leading}, {new}, 1, 'new {new}', '')"
        return f"UPDATE big.{table} SET amount = amount + 1 WHERE {LEADING_COLUMNS[table]} = {leading} AND id = {row}"

    def write(self, table, port):
        connection = None
        for number in itertools.count():
            time.sleep(0.02)
            try:
                connection = connection or connect(port)
                self.sent[table] += 1
                query(connection, self.statement(table, number))
                self.done[table] += 1
            except pymysql.MySQLError:
                self.failed[table] += 1
                connection = None
