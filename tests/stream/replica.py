"""The plain server that follows the change stream."""
import subprocess
from collections import Counter

from pymysql.cursors import DictCursor

from large_cluster import PASSWORD, TIMEOUT_S, connect, query, wait_for

SYSTEM_DATABASES = {"information_schema", "mysql", "performance_schema", "sys"}
DEFINITIONS = [
    "SELECT table_name, table_type FROM information_schema.tables WHERE table_schema",
    """SELECT table_name, ordinal_position, column_name, column_type, is_nullable, collation_name
        FROM information_schema.columns WHERE table_schema""",
    """SELECT table_name, index_name, seq_in_index, column_name, non_unique
        FROM information_schema.statistics WHERE table_schema""",
    "SELECT routine_name, routine_type FROM information_schema.routines WHERE routine_schema",
    "SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema",
    "SELECT event_name FROM information_schema.events WHERE event_schema",
]


def databases(connection):
    return sorted({name for (name,) in query(connection, "SHOW DATABASES")} - SYSTEM_DATABASES)


def tables(connection):
    return [name for name, kind in query(connection, "SHOW FULL TABLES") if kind == "BASE TABLE"]


def assert_same_rows(what, expected, actual):
    missing = [repr(row)[:200] for row in Counter(expected) - Counter(actual)]
    extra = [repr(row)[:200] for row in Counter(actual) - Counter(expected)]
    difference = f"lacks {len(missing)} rows {missing[:5]} and has {len(extra)} others {extra[:5]}"
    assert not missing and not extra, f"{what}: the consumer {difference}"


class PlainReplica:
    """Logs in to a proxy as a user who has only REPLICATION SLAVE."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.source = "p0"

    def connect(self, database=None):
        return connect(self.cluster.ports["plain"], database=database)

    def wipe(self):
        with self.connect() as server:
            for sql in ("STOP REPLICA", "RESET REPLICA ALL", "SET foreign_key_checks = 0"):
                query(server, sql)
            for database in databases(server):
                query(server, f"DROP DATABASE `{database}`")
            if self.cluster.is_mysql:
                query(server, "RESET BINARY LOGS AND GTIDS")
            else:
                query(server, "RESET MASTER")
                query(server, "SET GLOBAL gtid_slave_pos = '', gtid_strict_mode = ON")

    def seed(self):
        """Replaces all data with a dump from one proxy, and follows the other from the dump's position."""
        self.wipe()
        with self.cluster.client("p1", None) as client:
            names = databases(client)
        dump = [*self.cluster.tool("mysqldump", "p1"), "--single-transaction", "--routines", "--events"]
        dump += ["--source-data"] if self.cluster.is_mysql else ["--master-data", "--gtid"]
        done = subprocess.run([*dump, "--databases", *names], capture_output=True, timeout=TIMEOUT_S)
        assert done.returncode == 0, done.stderr.decode()
        # With gtid_strict_mode, MariaDB refuses a position that lacks its own transactions.
        load = [*self.cluster.tool("mysql", "plain"), "--init-command=SET sql_log_bin = 0"]
        subprocess.run(load, input=done.stdout, check=True, timeout=TIMEOUT_S)
        self.follow("p0")

    def follow(self, proxy):
        with self.cluster.client(proxy, None) as client:
            query(client, f"CREATE USER IF NOT EXISTS standby IDENTIFIED BY '{PASSWORD}'")
            query(client, "GRANT REPLICATION SLAVE ON *.* TO standby")
        self.cluster.replicate("plain", proxy, "standby", PASSWORD)
        self.source = proxy

    def status(self):
        """Returns SHOW REPLICA STATUS, with MySQL's column names."""
        with self.connect() as server, server.cursor(DictCursor) as cursor:
            cursor.execute("SHOW REPLICA STATUS")
            row = cursor.fetchone()
        assert row, "the replica is not seeded"
        return {name.replace("Slave", "Replica").replace("Master", "Source"): row[name] for name in row}

    def catch_up(self):
        """Waits until all that the cluster has committed is applied. Fails if replication stops."""
        (end,) = wait_for("the end of the stream", lambda: [self.cluster.stream_end(self.source)])
        function = "WAIT_FOR_EXECUTED_GTID_SET" if self.cluster.is_mysql else "MASTER_GTID_WAIT"

        def has_applied():
            status = self.status()
            for thread in ("IO", "SQL"):
                assert status[f"Replica_{thread}_Running"] != "No", f"the replica has stopped: {self.error()}"
            return query(server, f"SELECT {function}('{end}', 1)") == ((0,),)

        with self.connect() as server:
            wait_for(f"the replica to apply {end}", has_applied)

    def error(self):
        status = self.status()
        errors = [status["Last_IO_Error"], status["Last_SQL_Error"]]
        if self.cluster.is_mysql:
            workers = "performance_schema.replication_applier_status_by_worker"
            with self.connect() as server:
                errors += [error for (error,) in query(server, f"SELECT last_error_message FROM {workers}")]
        return " ".join(filter(None, errors))

    def compare(self, database):
        """Catches up, and asserts that a database has the cluster's definitions and rows."""
        self.catch_up()
        with self.cluster.client(self.source, database) as client, self.connect(database) as server:
            statements = [f"{sql} = '{database}'" for sql in DEFINITIONS]
            statements += [f"SELECT * FROM `{table.replace('`', '``')}`" for table in tables(client)]
            for sql in statements:
                assert_same_rows(sql, query(client, sql), query(server, sql))
