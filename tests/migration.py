#!/usr/bin/env python3
"""Follows docs/guides/migrate.md, from a live MySQL server to two MySQL shards with replicas.

The commands come from the guide's code blocks; only host names, the password and the job's ID are filled in.
Fails unless the replay finds what was planted, and a ledger survives a move, a rollback and a second move.
"""
import argparse
import getpass
import itertools
import os
import random
import re
import shutil
import subprocess
import threading
import time
from pathlib import Path

import pymysql

from large_cluster import PASSWORD, TIMEOUT_S, Cluster, query, report, run_on_cluster, wait_for

TESTS = Path(__file__).resolve().parent
DOCS = TESTS.parent / "docs"
SERVER = """--gtid-mode=ON --enforce-gtid-consistency=ON --bind-address=127.0.0.1 --mysqlx=OFF
    --innodb-redo-log-capacity=16M --innodb-log-writer-threads=OFF --innodb-use-native-aio=0""".split()
SHARD = """--plugin-load-add=semisync_source.so;semisync_replica.so;mysql_clone.so
    --log-bin-trust-function-creators=ON""".split()
ACCOUNTS = 4_000
BALANCE = 1_000
REFUSED = "SELECT day FROM journal JOIN information_schema.schemata ON schema_name = what"
SCATTER = "SELECT id FROM accounts WHERE balance > 1000"
DIFFERENT = "SELECT name FROM customers WHERE id = 7"
HARMLESS = ["SELECT NOW(6), UUID()", "SELECT id FROM customers", "SELECT id FROM customers LIMIT 3"]
STORED_OBJECTS = ["SELECT fee(100)", "CALL last_payments(1)", "SELECT email FROM v_wealth WHERE id = 1"]


def code_blocks(page, heading):
    section = (DOCS / page).read_text().split(f"# {heading}\n")[1].split("\n##")[0]
    return re.findall(r"```(?:sh|sql)\n(.*?)```", section, re.DOTALL)


def guide(heading):
    return code_blocks("guides/migrate.md", heading)


class MySqlCluster(Cluster):
    """The cluster, and the guide's hosts db1, test-db and test-proxy."""

    def __init__(self, options):
        super().__init__(options)
        names = ["db1", "test-db", "test-proxy", "test-admin", "test-shards"]
        self.ports.update(zip(names, itertools.count(max(self.ports.values()) + 1)))
        self.mysql_bin = options.mysql_dir / "root/bin"
        password_file = self.directory / "manager.pw"
        password_file.touch(mode=0o600)
        password_file.write_text(PASSWORD)
        self.manager = f'manager_user = "shardwright_manager"\nmanager_password_file = "{password_file}"'
        self.commands = []
        self.job = ""

    def start_server(self, name, *options):
        data = self.directory / name
        subprocess.run([TESTS / "servers/mysql.sh", "install", self.options.mysql_dir, data], check=True)
        own = [f"--user={getpass.getuser()}", f"--datadir={data}", f"--socket={data}.sock"]
        own += [f"--port={self.ports[name]}", f"--server-id={self.ports[name]}", f"--tmpdir={data}.tmp"]
        self.spawn(name, self.mysql_bin / "mysqld", "--no-defaults", *own, *SERVER, *options)

    def start_servers(self):
        self.start_server("db1")
        for name in self.servers:
            self.start_server(name, *SHARD)
        page = "reference/management-account.md"
        (create_user,) = code_blocks(page, "Privileges of the management account")
        _, serving_and_failover = code_blocks(page, "MySQL 8.4 and 8.0")
        for name in self.servers:
            self.sql(name, f"SET sql_log_bin = 0; {create_user} {serving_and_failover}")
        for primary, replica in self.replicas.items():
            source = f"SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {self.ports[primary]}, SOURCE_USER = 'root'"
            self.sql(replica, f"CHANGE REPLICATION SOURCE TO {source}, SOURCE_AUTO_POSITION = 1")
            self.sql(replica, "START REPLICA")
        self.sql("db1", (TESTS / "migration/bank84.sql").read_text())

    def sql(self, name, script):
        self.await_login(name).close()
        client = [self.mysql_bin / "mysql", "--no-defaults", "-uroot", "-h127.0.0.1", f"-P{self.ports[name]}"]
        subprocess.run(client, input=script.replace("'...'", f"'{PASSWORD}'"), text=True, check=True)

    def login(self, name, user="app"):
        """Logs in with the password of bank84.sql, which is the user's name."""
        options = {"database": "bank", "autocommit": True, "read_timeout": TIMEOUT_S}
        return pymysql.connect(host="127.0.0.1", port=self.ports[name], user=user, password=user, **options)

    def fill_in(self, command):
        command = command.replace("JOB", self.job)
        command = command.replace("old db1", f"old 127.0.0.1 --port {self.ports['db1']}")
        for host in ("db1", "test-db", "test-proxy"):
            command = command.replace(f"-h {host}", f"--no-defaults -uroot -h127.0.0.1 -P{self.ports[host]}")
            command = command.replace(host, self.address(host))
        return command

    def shell(self, block, exit_code=0):
        """Runs the commands of a code block, and returns the output of the last."""
        environment = os.environ | {
            "PATH": f"{self.options.bin_dir.resolve()}:{self.mysql_bin.resolve()}:{os.environ['PATH']}",
            "SHARDWRIGHT_ENDPOINT": self.address("p0-admin"),
            "SHARDWRIGHT_TOKEN_FILE": str(self.token),
        }
        options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        for command in block.replace("\\\n", "").splitlines():
            report(f"$ {command}")
            self.commands.append(command)
            bash = ["timeout", "600", "bash", "-o", "pipefail", "-c", self.fill_in(command)]
            done = subprocess.run(bash, cwd=self.directory, env=environment, text=True, **options)
            print(done.stdout, end="", flush=True)
            assert done.returncode == exit_code, f"exit code {done.returncode}"
        return done.stdout


class Ledger(threading.Thread):
    """The application. It uses `host`, and retries there until it is pointed elsewhere."""

    def __init__(self, cluster, proxy):
        super().__init__(daemon=True)
        self.cluster = cluster
        self.proxy = proxy
        self.host = "db1"
        self.numbers = itertools.count()
        self.acknowledged = []
        self.times = []
        self.errors = {}
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(0.1):
            host = self.host
            try:
                with self.cluster.login(host) as client:
                    while host == self.host and not self.stopping.wait(0.1):
                        self.transfer(client)
            except pymysql.MySQLError as error:
                self.errors[host, error.args[0]] = error

    def transfer(self, client):
        name = f"{self.proxy}-{next(self.numbers)}"
        accounts = sorted(random.sample(range(1, ACCOUNTS + 1), 2))
        query(client, "BEGIN")
        for account, amount in zip(accounts, (-1, 1)):
            query(client, f"UPDATE accounts SET balance = balance + {amount} WHERE id = {account}")
            row = f"{account}, '{name}/{amount}', {amount}, '{name}', NOW(6)"
            query(client, f"INSERT INTO payments (account_id, ref, amount, memo, created_at)\nVALUES ({row})")
        query(client, "COMMIT")
        self.acknowledged.append(name)
        self.times.append(time.monotonic())

    def await_transfers(self):
        goal = len(self.acknowledged) + 20
        wait_for(f"transfers on {self.host}", lambda: len(self.acknowledged) >= goal)


def check_bank(cluster, ledgers, host):
    """Checks the ledger, the stored objects and the accounts, while the application writes."""
    for ledger in ledgers:
        ledger.host = host if host == "db1" else ledger.proxy
    for ledger in ledgers:
        ledger.await_transfers()
    acknowledged = {name for ledger in ledgers for name in list(ledger.acknowledged)}
    with cluster.login(host) as client:
        query(client, "START TRANSACTION WITH CONSISTENT SNAPSHOT")
        payments = query(client, "SELECT memo, account_id, amount FROM payments WHERE memo <> 'seed'")
        balances = dict(query(client, "SELECT id, balance FROM accounts"))
        assert query(client, "SELECT COUNT(*) FROM payments WHERE memo = 'seed'") == ((40_000,),)
        query(client, "COMMIT")
        assert all(query(client, sql) for sql in STORED_OBJECTS)
    lost = acknowledged - {name for name, _, _ in payments}
    assert not lost, f"lost transfers: {lost}"
    assert sum(balances.values()) == ACCOUNTS * BALANCE, "a transfer is half done"
    for _, account, amount in payments:
        balances[account] -= amount
    assert set(balances.values()) == {BALANCE}, "the balances do not match the payments"
    for user in ("analyst", "support", "monitor"):
        with cluster.login(host, user) as client:
            assert query(client, DIFFERENT) == (("n7",),)
    report(f"{host} has all {len(acknowledged)} acknowledged transfers")


def record_workload(cluster, ledgers):
    start, stop = guide("Record the workload")
    cluster.sql("db1", start)
    with cluster.login("db1") as client:
        for sql in [*HARMLESS, *STORED_OBJECTS, DIFFERENT, REFUSED]:
            query(client, sql)
        for ledger in ledgers:
            ledger.await_transfers()
        query(client, SCATTER)
    cluster.sql("db1", stop)
    shutil.copy(cluster.directory / "db1/general.log", cluster.directory)


def rehearse(cluster):
    _, load, replay = guide("3. Rehearse")
    cluster.start_server("test-db")
    quickstart = [cluster.options.bin_dir / "shardwright", "quickstart", "--dir", cluster.directory / "test"]
    options = ["--server", cluster.mysql_bin / "mysqld", "--no-demo", "--shards=2", "--detach"]
    options += [f"--mysql-port={cluster.ports['test-proxy']}", f"--admin-port={cluster.ports['test-admin']}"]
    options += [f"--server-ports-from={cluster.ports['test-shards']}"]
    try:
        subprocess.run(quickstart + options, check=True, stdout=subprocess.DEVNULL)
        cluster.await_login("test-db").close()
        cluster.shell(load)
        cluster.sql("test-db", "UPDATE bank.customers SET name = 'planted' WHERE id = 7")
        table = cluster.shell(replay, exit_code=20).split("\n\n")[0]
    finally:
        subprocess.run([*quickstart, "--stop"], stdout=subprocess.DEVNULL)
        cluster.processes["test-db"].kill()
    lines = [re.split(r"\s{2,}", line.strip()) for line in table[table.index("COUNT") :].splitlines()]
    rows = [dict(zip(lines[0], line)) for line in lines[1:]]

    def statements(column, *ordinary):
        return [row["STATEMENT"][:25] for row in rows if row[column] not in ("-", *ordinary)]

    assert statements("REFUSED") == [REFUSED[:25]]
    assert statements("FAILED") == []
    assert statements("DIFFERENT") == [DIFFERENT[:25]]
    assert SCATTER[:25] in statements("SHARDS", "1")


def move(cluster, ledgers):
    start, grant = guide("4. Copy the rows")
    output = cluster.shell(start)
    cluster.job = re.search(r"reshard cutover (\d+)", output)[1]
    (cluster.directory / "grants.sql").write_text("\n".join(re.findall(r"GRANT .* TO .*;", output)))
    cluster.shell(grant)
    cluster.shell(*guide("5. Cut over"))
    check_bank(cluster, ledgers, "p1")
    for shard in cluster.shards:
        with cluster.await_login(shard) as server:
            assert 0 < query(server, "SELECT COUNT(*) FROM bank.payments")[0][0] < 40_000
    assert enabled_events(cluster) == ()
    with cluster.login("p0") as client:
        query(client, "BEGIN")
        query(client, "UPDATE customers SET name = 'renamed' WHERE id = 9")
        assert query(client, "SELECT old_name FROM customer_audit WHERE customer_id = 9") == (("n9",),)
        query(client, "ROLLBACK")


def enabled_events(cluster):
    with cluster.await_login("db1") as server:
        return query(server, "SELECT event_name FROM information_schema.events WHERE status = 'ENABLED'")


def go_back(cluster, ledgers):
    cluster.shell(*guide("Go back"))
    check_bank(cluster, ledgers, "db1")
    assert enabled_events(cluster) == (("purge_journal",),)
    with cluster.login("db1") as client:
        query(client, "UPDATE customers SET name = 'renamed' WHERE id = 8")
        assert query(client, "SELECT old_name FROM customer_audit") == (("n8",),)


def follow_guide(cluster, ledgers):
    cluster.sql("db1", *guide("Before you start"))
    dump, _, _ = guide("3. Rehearse")
    cluster.shell(dump)
    record_workload(cluster, ledgers)
    cluster.shell(*guide("1. Register the server"))
    advise, plan = guide("2. Choose the sharding rules")
    cluster.shell(advise)
    print((cluster.directory / "bank.sql").read_text())
    notes = cluster.shell(plan)
    for name in ("trigger bank.customers_au", "event bank.purge_journal"):
        assert re.search(f"moves? with the tables: .*{name}", notes)
    if not cluster.options.no_replay:
        rehearse(cluster)
    move(cluster, ledgers)
    to_rehearse = "".join(guide("3. Rehearse")).replace("\\\n", "").splitlines()
    to_move = [command for command in cluster.commands if command not in to_rehearse]
    go_back(cluster, ledgers)
    move(cluster, ledgers)
    (finish,) = guide("6. Finish")
    cluster.shell(finish)
    check_bank(cluster, ledgers, "p0")
    with cluster.await_login("db1") as server:
        assert query(server, "SHOW DATABASES LIKE 'shardwright_move'") == ()
    to_move += finish.splitlines()
    report(f"commands: {len(to_move)} to move and {len(to_rehearse)} to rehearse, after the account and log")
    assert len(to_move) <= 8


def run(cluster):
    cluster.start()
    ledgers = [Ledger(cluster, proxy) for proxy in cluster.proxies]
    for ledger in ledgers:
        ledger.start()
    try:
        follow_guide(cluster, ledgers)
    finally:
        for ledger in ledgers:
            ledger.stopping.set()
            report(f"errors of the application: {ledger.errors}")
    pauses = [later - earlier for ledger in ledgers for earlier, later in itertools.pairwise(ledger.times)]
    report(f"longest time without writes: {max(pauses):.1f} s (target: 10 s)")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bin_dir", type=Path, help="directory with shardwright and shardctl")
    parser.add_argument("mysql_dir", type=Path, help="directory of `tests/servers/mysql.sh get`")
    parser.add_argument("--no-replay", action="store_true", help="skip the test cluster and the replay")
    parser.set_defaults(shards=2, proxies=2)
    run_on_cluster(parser, MySqlCluster, run)


if __name__ == "__main__":
    main()
