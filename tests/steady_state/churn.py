"""Short connections, and schema changes. Names are never used twice, so whatever is stored by name adds up."""
import itertools
import random
import socket
from contextlib import contextmanager

import pymysql
from pymysql.constants import COMMAND, ER

from large_cluster import PASSWORD, TIMEOUT_S, query
from steady_state import prepared
from stream.bank import ACCOUNTS

numbers = itertools.count(1)


def vanish(client):
    """Closes the socket without COM_QUIT."""
    client._force_close()


class ConnectionChurn:
    def __init__(self, cluster, proxy):
        self.cluster = cluster
        self.proxy = proxy

    def operations(self):
        return [
            self.read_once,
            self.leave_variables,
            self.leave_temporary_state,
            self.vanish_in_transaction,
            self.vanish_in_statement,
            self.vanish_in_handshake,
            self.fail_to_log_in,
        ]

    def read_once(self):
        with self.cluster.log_in(self.proxy) as client:
            assert query(client, "SELECT COUNT(*) FROM accounts") == ((ACCOUNTS,),)

    def leave_variables(self):
        number = next(numbers)
        with self.cluster.log_in(self.proxy) as client:
            query(client, f"SET SESSION group_concat_max_len = {1_024 + number}")
            query(client, f"SET @variable_{number} = {number}")
            sql = f"SELECT @variable_{number}, @@group_concat_max_len FROM accounts WHERE id = {number % ACCOUNTS}"
            assert query(client, sql) == ((number, 1_024 + number),)

    def leave_temporary_state(self):
        name = f"temporary_{next(numbers)}"
        with self.cluster.log_in(self.proxy) as client:
            query(client, f"CREATE TEMPORARY TABLE {name} (id INT PRIMARY KEY)")
            query(client, f"INSERT INTO {name} VALUES (1), (2)")
            assert query(client, f"SELECT COUNT(*) FROM {name}") == ((2,),)
            assert query(client, f"SELECT GET_LOCK('{name}', 0)") == ((1,),)
            query(client, f"PREPARE {name} FROM 'SELECT balance FROM accounts WHERE id = 1'")
            query(client, f"EXECUTE {name}")
            prepared.prepare(client, f"SELECT balance AS {name} FROM accounts WHERE id = ?")

    def vanish_in_transaction(self):
        """Unless this is rolled back, the totals are wrong."""
        with self.cluster.log_in(self.proxy) as client:
            query(client, "BEGIN")
            for account in sorted(random.sample(range(ACCOUNTS), 2)):
                query(client, f"UPDATE accounts SET balance = 0 WHERE id = {account}")
            vanish(client)

    def vanish_in_statement(self):
        """Without SLEEP(): on MariaDB, killing that can take two seconds, and block logins meanwhile."""
        with self.cluster.log_in(self.proxy) as client:
            client._execute_command(COMMAND.COM_QUERY, "SELECT id, BENCHMARK(100000, id + 1) FROM accounts")
            vanish(client)

    def vanish_in_handshake(self):
        with socket.create_connection(("127.0.0.1", self.cluster.ports[self.proxy]), TIMEOUT_S) as connection:
            assert connection.recv(1), "the proxy has sent no greeting"

    def fail_to_log_in(self):
        for user in ("app", f"stranger_{next(numbers)}"):
            try:
                self.cluster.log_in(self.proxy, user, "wrong").close()
            except pymysql.MySQLError as error:
                if error.args[0] != ER.ACCESS_DENIED_ERROR:
                    raise
            else:
                raise AssertionError(f"{user} has logged in with a wrong password")


class SchemaChurn:
    def __init__(self, cluster):
        self.cluster = cluster
        self.types = itertools.cycle(["BIGINT", "INT"])
        # Also has the names that an error has left behind.
        self.names_in_use = []

    def log_in(self):
        return self.cluster.log_in(random.choice(self.cluster.proxies), "root")

    @contextmanager
    def new_name(self, client):
        """Afterwards drops the database and the account of this name."""
        name = f"scratch_{next(numbers)}"
        self.names_in_use.append(name)
        yield name
        for used in list(self.names_in_use):
            query(client, f"DROP USER IF EXISTS {used}")
            query(client, f"DROP DATABASE IF EXISTS {used}")
            self.names_in_use.remove(used)

    def create_and_drop(self):
        columns = "id BIGINT AUTO_INCREMENT PRIMARY KEY, number INT, UNIQUE KEY (number)"
        with self.log_in() as client, self.new_name(client) as name:
            for sql in [
                f"CREATE DATABASE {name}",
                f"USE {name}",
                f"CREATE TABLE {name} ({columns}) SHARD BY HASH (id)",
                f"INSERT INTO {name} (number) VALUES (1), (2), (3), (4)",
                f"ALTER TABLE {name} ADD COLUMN note VARCHAR(20)",
                f"UPDATE {name} SET note = 'altered'",
                f"CREATE VIEW view_{name} AS SELECT id, note FROM {name}",
            ]:
                query(client, sql)
            assert query(client, f"SELECT COUNT(note) FROM view_{name}") == ((4,),)
            query(client, f"DROP TABLE {name}")

    def use_new_account(self):
        """Its privileges are like no other's, so it gets accounts on the shards, which remain for an hour."""
        with self.log_in() as client, self.new_name(client) as name:
            query(client, f"CREATE USER {name} IDENTIFIED BY '{PASSWORD}'")
            for database in ("bank", name):
                query(client, f"GRANT SELECT ON {database}.* TO {name}")
            for proxy in self.cluster.proxies:
                with self.cluster.log_in(proxy, name) as reader:
                    assert query(reader, "SELECT COUNT(*) FROM accounts") == ((ACCOUNTS,),)

    def alter_online(self):
        with self.log_in() as client:
            query(client, f"ALTER TABLE events MODIFY amount {next(self.types)} NOT NULL, LOCK = NONE")
