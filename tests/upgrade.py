#!/usr/bin/env python3
"""Upgrades a cluster from the previous release as docs/guides/upgrade.md says, under transfers.

The cluster has two shards with replicas, two proxies, three metadata nodes, accounts, a backup schedule, the
change stream and two unfinished resharding jobs. Fails unless all of that works afterwards, no acknowledged
transfer is lost, and an unfinished schema change, which cannot be carried over, stops the upgrade.
"""
import argparse
import json
import secrets
import subprocess
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from pathlib import Path

import pymysql

from large_cluster import PASSWORD, TIMEOUT_S, Cluster, connect, query, report, run_on_cluster, wait_for
from stream.bank import ACCOUNTS, BALANCE, CARDS, TOTALS, Auditor, Writer, await_progress, create_bank
from stream.cluster import StreamCluster
from stream.faults import check_replica, finish_resharding, report_clients

CUSTOMERS = 20
# Several chunks on each shard, so that a backfill can pause between them.
ENTRIES = 24_000
NOTE_TRIGGER = "CREATE TRIGGER notes_bi BEFORE INSERT ON notes FOR EACH ROW SET NEW.author = USER()"
NAME_FUNCTION = "CREATE FUNCTION client_name() RETURNS VARCHAR(100) NO SQL RETURN USER()"
SCHEMA = [
    """CREATE TABLE customers (id INT PRIMARY KEY, name VARCHAR(20), score FLOAT DEFAULT 1.2345678,
        initial CHAR(1) AS (LEFT(name, 1)), passport INT, UNIQUE KEY (passport)) SHARD BY HASH (id)""",
    """CREATE TABLE loans (id BIGINT AUTO_INCREMENT PRIMARY KEY, customer INT NOT NULL, amount INT, fee INT,
        FOREIGN KEY (customer) REFERENCES customers (id) ON DELETE CASCADE) SHARD BY HASH (customer)""",
    "CREATE TABLE entries (id INT PRIMARY KEY, day INT NOT NULL) SHARD BY HASH (id)",
    "CREATE TABLE branches (id INT PRIMARY KEY) SHARD BY REFERENCE",
    "CREATE TABLE notes (id INT AUTO_INCREMENT PRIMARY KEY, author VARCHAR(100)) SHARD BY SINGLE",
    "CREATE VIEW debts AS SELECT name, amount FROM customers JOIN loans ON customer = customers.id",
    "CREATE TRIGGER loans_bi BEFORE INSERT ON loans FOR EACH ROW SET NEW.fee = NEW.amount DIV 10",
    "CREATE PROCEDURE name_of(who INT) SELECT name FROM customers WHERE id = who",
    NOTE_TRIGGER,
    NAME_FUNCTION,
    "INSERT INTO customers (id, name, passport) VALUES " + ", ".join(f"({n}, 'c{n}', {n})" for n in range(CUSTOMERS)),
    "INSERT INTO entries VALUES " + ", ".join(f"({n}, {n % 365})" for n in range(ENTRIES)),
]
USERS = [
    f"CREATE USER teller IDENTIFIED BY '{PASSWORD}'",
    "GRANT SELECT (id, name), UPDATE (name) ON bank.customers TO teller",
    "GRANT INSERT ON bank.notes TO teller",
    "GRANT EXECUTE ON PROCEDURE bank.name_of TO teller",
    "CREATE ROLE reporting",
    "GRANT SELECT ON bank.debts TO reporting",
    f"CREATE USER analyst IDENTIFIED BY '{PASSWORD}'",
    "GRANT SELECT ON bank.rates TO analyst",
    "GRANT reporting TO analyst",
]
# Each user's statements in order, with the error that they get.
PRIVILEGES = {
    "teller": [
        ("SELECT name FROM customers ORDER BY id", None),
        ("UPDATE customers SET name = CONCAT('c', id)", None),
        ("CALL name_of(3)", None),
        ("SELECT score FROM customers", 1143),
        ("DELETE FROM customers", 1142),
        ("SELECT * FROM debts", 1142),
    ],
    "analyst": [
        ("SELECT * FROM debts", 1142),
        ("SET ROLE reporting", None),
        ("SELECT * FROM debts ORDER BY name", None),
        ("SELECT * FROM loans", 1142),
        ("CALL name_of(3)", 1370),
        ("DROP TABLE rates", 1142),
    ],
}
# A proxy that restarts closes its sessions between transactions, and refuses new ones.
RESTART_ERRORS = {1053, 2003, 2006, 2013}
DEADLOCK = 1213


class UpgradedCluster(StreamCluster):
    """`options.bin_dir` is the installed package: a process runs it from its next start."""

    nodes = ["m1", "m2", "m3"]

    def __init__(self, options):
        self.new_package = options.bin_dir
        options.bin_dir = options.previous
        super().__init__(options)
        self.key = self.directory / "backup.key"
        self.backups = self.directory / "backups"
        self.writers = [Writer(self, proxy) for proxy in self.proxies * 2]
        self.auditor = Auditor(self)

    def start_process(self, name):
        arguments = ["proxy", "--config", self.directory / f"{name}.toml"]
        if name in self.nodes:
            arguments = ["meta", "--id", name[1:], "--dir", self.directory / name]
            arguments += ["--listen", self.address(name), "--token-file", self.token]
        self.spawn(name, self.options.bin_dir / "shardwright", *arguments)

    def start_meta(self, *_):
        for node in self.nodes:
            self.start_process(node)
        members = [f"--node={node[1:]}={self.address(node)}" for node in self.nodes]
        self.shardctl("cluster", "init", *members, "--cluster-token-file", self.token)

    def is_ready(self, name):
        assert self.processes[name].poll() is None, f"{name} has exited: {self.log_tail(name)}"
        address = self.address(name if name in self.nodes else f"{name}-admin")
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            direct.open(f"http://{address}/readyz", timeout=TIMEOUT_S).close()
        except OSError:
            return False
        return True

    def await_ready(self, *names):
        wait_for(f"{names} to be ready", lambda: all(map(self.is_ready, names)))

    def findings(self, *severities):
        inspection = self.shardctl("inspect", "--output", "json", check=False)
        return [one for one in json.loads(inspection.stdout)["findings"] if one["severity"] in severities]

    def upgrade(self, name):
        self.options.bin_dir = self.new_package
        for proxy in self.proxies:
            check = [self.new_package / "shardwright", "proxy", "--config", self.directory / f"{proxy}.toml", "--check"]
            subprocess.run(check, check=True, stdout=subprocess.DEVNULL, timeout=TIMEOUT_S)
        self.await_ready(*self.nodes, *self.proxies)
        critical = self.findings("critical")
        assert not critical, f"the upgrade stops before {name}: {critical}"
        self.processes[name].terminate()
        assert self.processes[name].wait(TIMEOUT_S) == 0, f"{name} has failed: {self.log_tail(name)}"
        self.start_process(name)
        self.await_ready(name)
        self.await_clients(f"{name} is upgraded")

    def await_clients(self, when):
        await_progress([*self.writers, self.auditor])
        self.replica.catch_up()
        report(f"{when}: transfers commit through both proxies, and the stream's replica follows")

    def acknowledged(self):
        return {number for writer in self.writers for number in writer.acknowledged}


class RestoredCluster(StreamCluster):
    """One proxy, on new servers that get a backup of `source`."""

    def __init__(self, source, point):
        own = {"proxies": 1, "port": max(source.ports.values()) + 1}
        super().__init__(argparse.Namespace(**vars(source.options) | own))
        self.manager = Cluster.manager
        self.replicas = {}
        self.arguments = ["--from", source.backups, "--key-file", source.key, *point.arguments]

    def start_servers(self):
        self.token.touch(mode=0o600)
        for shard in self.shards:
            self.start_server(shard)
        for shard in self.shards:
            self.await_login(shard).close()
        self.shardctl("restore", *self.arguments, *(f"--shard={shard}={self.address(shard)}" for shard in self.shards))


@dataclass
class RestorePoint:
    """What `shardctl restore` with these arguments must bring back."""

    arguments: list
    transfers: set
    first_later_transfer: int


def run_all(cluster, statements, proxy="p0"):
    with cluster.client(proxy) as client:
        for sql in statements:
            query(client, sql)


def error_of(client, sql):
    try:
        query(client, sql)
    except pymysql.MySQLError as error:
        return error.args
    return None, ""


def log_in(cluster, proxy, user):
    return connect(cluster.ports[proxy], user, password=PASSWORD, database="bank")


def grants(cluster, proxy):
    with cluster.client(proxy) as client:
        return [query(client, f"SHOW GRANTS FOR {user}") for user in PRIVILEGES]


def check_privileges(cluster, proxy):
    for user, statements in PRIVILEGES.items():
        with log_in(cluster, proxy, user) as client:
            for sql, expected in statements:
                code, message = error_of(client, sql)
                assert code == expected, f"{user} on {proxy}: {sql}: got {code} {message}, not {expected}"


def check_objects(cluster, proxy):
    """Uses the trigger, the view, the routine, the foreign key, the global index and a sequence."""
    with cluster.client(proxy) as client:
        query(client, f"INSERT INTO customers (id, name) VALUES ({CUSTOMERS}, 'new')")
        query(client, f"INSERT INTO loans (customer, amount) VALUES ({CUSTOMERS}, 500), (1, 10)")
        assert query(client, f"SELECT fee FROM loans WHERE customer = {CUSTOMERS}") == ((50,),)
        assert query(client, "SELECT COUNT(*) - COUNT(DISTINCT id) FROM loans") == ((0,),)
        assert query(client, "SELECT amount FROM debts WHERE name = 'new'") == ((500,),)
        assert query(client, f"CALL name_of({CUSTOMERS})") == (("new",),)
        query(client, f"DELETE FROM customers WHERE id = {CUSTOMERS}")
        assert not query(client, f"SELECT id FROM loans WHERE customer = {CUSTOMERS}")
        assert error_of(client, f"INSERT INTO loans (customer) VALUES ({CUSTOMERS})")[0] == 1452
        for passport in range(CUSTOMERS):
            assert error_of(client, f"INSERT INTO customers (id, passport) VALUES (-1, {passport})")[0] == 1062


def check_cluster(cluster, expected_grants):
    for proxy in cluster.proxies:
        assert grants(cluster, proxy) == expected_grants, f"{proxy} shows the grants {grants(cluster, proxy)}"
        check_privileges(cluster, proxy)
        check_objects(cluster, proxy)


def check_transfers(cluster, acknowledged):
    """Returns the numbers of all transfers."""
    with cluster.client() as client:
        (totals,) = query(client, TOTALS)
        assert totals == (ACCOUNTS * BALANCE, CARDS, 0), f"the totals are {totals}"
        assert query(client, "SELECT COUNT(DISTINCT id), COUNT(*) FROM entries") == ((ENTRIES, ENTRIES),)
        stored = {number for (number,) in query(client, "SELECT id FROM transfers")}
    assert acknowledged <= stored, f"lost transfers: {acknowledged - stored}"
    return stored


def resharding(cluster, table):
    (job,) = [job for job in cluster.json("reshard", "status") if table in job["text"]]
    return job


def copied_entries(cluster):
    return sum(table["copied"] for table in resharding(cluster, "bank.entries")["tables"])


def start_resharding(cluster):
    """Leaves one job ready for its cutover, and one paused in its backfill."""
    start = ["reshard", "start", "--no-wait", "--pause-ms-max=5000", "--rule"]
    cluster.shardctl(*start, "bank.transfers", "HASH (payer)")
    wait_for("the first job", lambda: resharding(cluster, "bank.transfers")["stage"] == "ready for cutover")
    cluster.shardctl(*start, "bank.entries", "HASH (day)", "--rows-per-second=200")
    wait_for("the backfill", lambda: copied_entries(cluster))
    cluster.shardctl("reshard", "pause", str(resharding(cluster, "bank.entries")["job"]))
    assert copied_entries(cluster) < ENTRIES, "the backfill has ended"


def complete_resharding(cluster):
    paused = str(resharding(cluster, "bank.entries")["job"])
    cluster.shardctl("reshard", "set", paused, f"--rows-per-second={ENTRIES}")
    cluster.shardctl("reshard", "resume", paused)
    jobs = [str(job["job"]) for job in cluster.json("reshard", "status")]
    for job in jobs:
        cluster.shardctl("reshard", "cutover", job, "--yes")
    finish_resharding(cluster)
    wait_for("the jobs to end", lambda: not unfinished_jobs(cluster, "reshard", "index"))
    for job in jobs:
        assert cluster.json("job", "show", job)["state"] == "completed", f"job {job} has not completed"


def unfinished_jobs(cluster, *types):
    return [job for job in cluster.json("job", "list") if job["job_type"] in types and not job["ended_at_ms"]]


def take_backup(cluster):
    transfers = cluster.acknowledged()
    cluster.key.touch(mode=0o600)
    cluster.key.write_text(secrets.token_hex(32))
    cluster.shardctl("backup", "schedule", "--to", cluster.backups, "--key-file", cluster.key)
    (backup,) = wait_for("the backup", lambda: cluster.json("backup", "list")["backups"])
    return RestorePoint(["--backup", backup["name"]], transfers, next(Writer.ids))


def await_restore_point(cluster):
    transfers = cluster.acknowledged()
    now_ms = time.time() * 1_000

    def later_points():
        return [window["to_ms"] for window in cluster.json("backup", "list")["windows"] if window["to_ms"] > now_ms]

    (point_ms,) = wait_for("a restore point", later_points)
    point = datetime.fromtimestamp(0, timezone.utc) + timedelta(milliseconds=point_ms)
    return RestorePoint(["--to-time", point.isoformat(timespec="milliseconds")], transfers, next(Writer.ids))


def check_restore(cluster, point, expected_grants):
    restored = RestoredCluster(cluster, point)
    try:
        restored.start()
        stored = check_transfers(restored, point.transfers)
        assert max(stored) < point.first_later_transfer, "the restored cluster has later transfers"
        check_cluster(restored, expected_grants)
        report(f"restored {len(stored)} transfers with {' '.join(point.arguments)}")
    finally:
        restored.stop()


def check_schema_change_stops_upgrade(cluster, proxy, column):
    """An old proxy runs an ALTER TABLE, which waits for a reader on one shard."""
    cluster.options.bin_dir = cluster.new_package
    with ThreadPoolExecutor() as pool, cluster.server("s1") as reader:
        query(reader, "BEGIN")
        query(reader, "SELECT * FROM bank.branches")
        altered = pool.submit(run_all, cluster, [f"ALTER TABLE branches ADD {column} INT"], proxy)
        (job,) = wait_for("the schema change", lambda: unfinished_jobs(cluster, "ddl"))
        critical = cluster.findings("critical")
        query(reader, "COMMIT")
        altered.result()
    assert [one["subject"] for one in critical] == [f"DDL job {job['job']}"], f"the findings are {critical}"
    report(f"the upgrade would stop: {critical[0]['text']}; {critical[0]['advice']}")


def check_schema_change_is_refused(cluster, proxy):
    with cluster.client(proxy) as client:
        _, message = error_of(client, "ALTER TABLE branches ADD refused INT")
    assert "supports only format" in message, f"the response is: {message}"


def sessions_of(server, incarnation, statement="%"):
    sql = f"""SELECT id FROM information_schema.processlist
        WHERE user RLIKE '^shardwright_{incarnation}(_|$)' AND COALESCE(info, '') LIKE '{statement}'"""
    return [session for (session,) in query(server, sql)]


def in_doubt(cluster, servers):
    sql = "XA RECOVER" if cluster.is_mysql else "SELECT gid FROM shardwright_sys.provisional"
    return {row for server in servers for row in query(server, sql)}


def kill_during_commit(cluster, victim):
    """Kills a proxy whose participants have prepared, while a table lock holds its decisions back."""
    address = cluster.address(victim)
    (incarnation,) = [one["incarnation"] for one in cluster.json("proxy", "list") if one["address"] == address]
    with ThreadPoolExecutor() as pool, ExitStack() as stack:
        servers = [stack.enter_context(cluster.server(shard)) for shard in cluster.shards]
        locks = [stack.enter_context(cluster.server(shard)) for shard in cluster.shards]
        client = stack.enter_context(cluster.client(victim))
        query(client, "BEGIN")
        query(client, "UPDATE customers SET name = 'undone'")
        for lock in locks:
            query(lock, "LOCK TABLES shardwright_sys.branch READ")
        pool.submit(query, client, "COMMIT")
        wait_for("a decision", lambda: any(sessions_of(one, incarnation, "%sys.branch%") for one in servers))
        cluster.kill(victim)
        for server in servers:
            for session in sessions_of(server, incarnation):
                error_of(server, f"KILL {session}")
        branches = in_doubt(cluster, servers)
        assert branches, "the proxy has left nothing to recover"
        for lock in locks:
            query(lock, "UNLOCK TABLES")
        wait_for("the recovery", lambda: not branches & in_doubt(cluster, servers))
    with cluster.client() as client:
        assert not query(client, "SELECT id FROM customers WHERE name = 'undone'"), "the update is not undone"
    report(f"the upgraded proxy has recovered the transactions of the killed {victim}")


def check_client_errors(cluster, allowed):
    for writer in cluster.writers:
        unexpected = {code: writer.messages[code] for code in writer.errors.keys() - allowed}
        assert not unexpected, f"clients got {unexpected}"


def recreate_programs_that_call_user(cluster):
    """Follows the advice of the inspection."""
    named = {one["subject"] for one in cluster.findings("warning") if "USER()" in one["text"]}
    assert named == {"trigger bank.notes_bi", "function bank.client_name"}, f"the inspection names {named}"
    run_all(cluster, ["DROP TRIGGER notes_bi", NOTE_TRIGGER, "DROP FUNCTION client_name", NAME_FUNCTION])
    with log_in(cluster, "p1", "teller") as client:
        query(client, "INSERT INTO notes () VALUES ()")
    with cluster.client() as client:
        ((author, name),) = query(client, "SELECT author, client_name() FROM notes")
    assert author.startswith("teller@") and name.startswith("root@"), f"USER() is {author} and {name}"


def upgrade_processes(cluster, expected_grants):
    check_schema_change_stops_upgrade(cluster, "p0", "city")
    leader = f"m{cluster.json('cluster', 'status')['leader']}"
    for node in sorted(cluster.nodes, key=lambda node: node == leader):
        cluster.upgrade(node)
    cluster.upgrade("p0")
    check_cluster(cluster, expected_grants)
    check_schema_change_is_refused(cluster, "p0")
    check_schema_change_stops_upgrade(cluster, "p1", "street")
    check_client_errors(cluster, RESTART_ERRORS | {DEADLOCK})
    kill_during_commit(cluster, "p1")
    # Its host still has the old package.
    cluster.options.bin_dir = cluster.options.previous
    cluster.start_process("p1")
    cluster.await_clients("the old p1 is back")
    cluster.upgrade("p1")


def run(cluster):
    cluster.start()
    create_bank(cluster)
    run_all(cluster, SCHEMA + USERS)
    expected_grants = grants(cluster, "p0")
    check_cluster(cluster, expected_grants)
    cluster.shardctl("stream", "enable", "--yes")
    cluster.replica.seed()
    loops = [*cluster.writers, cluster.auditor]
    for loop in loops:
        loop.start()
    try:
        cluster.await_clients("the previous release runs")
        points = [take_backup(cluster)]
        start_resharding(cluster)
        points.append(await_restore_point(cluster))
        old_format = cluster.json("version")["catalog_format"]
        upgrade_processes(cluster, expected_grants)
        assert cluster.json("version")["catalog_format"] == old_format, "the upgrade has raised the format"
        check_cluster(cluster, expected_grants)
        complete_resharding(cluster)
        run_all(cluster, ["ALTER TABLE accounts ADD note VARCHAR(20)", "CREATE INDEX amount ON loans (amount)"])
        recreate_programs_that_call_user(cluster)
        cluster.await_clients("the jobs and schema changes are done")
        points.append(await_restore_point(cluster))
    finally:
        for loop in loops:
            loop.stop()
        report_clients(loops)
    check_transfers(cluster, cluster.acknowledged())
    assert not cluster.auditor.wrong, f"wrong totals on the stream's replica: {cluster.auditor.wrong[:5]}"
    check_replica(cluster, cluster.writers)
    findings = cluster.findings("critical", "warning")
    assert not findings, f"the inspection finds {findings}"
    for name in list(cluster.processes):
        cluster.kill(name)
    for point in points:
        check_restore(cluster, point, expected_grants)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("previous", type=Path, help="directory that tests/previous_release.sh prints")
    parser.add_argument("bin_dir", type=Path, help="directory with the new shardwright and shardctl")
    parser.add_argument("--mysql", type=Path, help="directory of `tests/servers/mysql.sh get`; else MariaDB")
    parser.set_defaults(shards=2, proxies=2, attach=None)
    run_on_cluster(parser, UpgradedCluster, run)


if __name__ == "__main__":
    main()
