"""Rows move, and tables and shards come and go, while the replica follows."""
import random
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from large_cluster import PASSWORD, query, wait_for
from stream.case import disruptive
from stream.cases.administration import gauge

ROWS = 20


def create(client, table, rule):
    query(client, f"CREATE TABLE {table} (id INT PRIMARY KEY, n INT) SHARD BY {rule}")
    query(client, f"INSERT INTO {table} VALUES " + ", ".join(f"({key}, 0)" for key in range(ROWS)))


@contextmanager
def writing(cluster, client, table):
    """Deletes and inserts rows, so that the replica stops at a change that is lost, repeated or too early."""
    stop = threading.Event()

    def write():
        with cluster.client("p1", client.database) as writer:
            while not stop.wait(0.02):
                key = random.randrange(ROWS)
                query(writer, f"DELETE FROM {table} WHERE id = {key}")
                query(writer, f"INSERT INTO {table} VALUES ({key}, {random.randrange(1000)})")

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            stop.set()
        writer.result()


def job_of(cluster, client):
    (job,) = [job["job"] for job in cluster.json("reshard", "status") if client.database in str(job)]
    return str(job)


def reshard(cluster, client, *operation, end="finish"):
    cluster.shardctl("reshard", "start", *operation, "--auto", "--yes", "--pause-ms-max", "5000")
    cluster.shardctl("reshard", end, job_of(cluster, client), "--yes")


def assert_refused(cluster, *arguments):
    try:
        cluster.shardctl(*arguments, "--yes")
    except subprocess.CalledProcessError:
        return
    raise AssertionError(f"{arguments} has succeeded")


def check_rules(cluster, client):
    table = f"{client.database}.t"
    create(client, "t", "SINGLE ON s1")
    with writing(cluster, client, "t"):
        reshard(cluster, client, "--rule", table, "REFERENCE")
        reshard(cluster, client, "--rule", table, "HASH (id)", end="rollback")


def check_row_move(cluster, client):
    create(client, "t", "HASH (id)")
    with writing(cluster, client, "t"):
        reshard(cluster, client, "--slots", f"{client.database}.t", "0-3000", "s1", end="rollback")


def check_rebuild(cluster, client):
    create(client, "t", "HASH (id)")
    with writing(cluster, client, "t"):
        query(client, "ALTER TABLE t MODIFY n BIGINT, LOCK = NONE")
    job = job_of(cluster, client)
    assert_refused(cluster, "reshard", "rollback", job)
    cluster.shardctl("reshard", "finish", job, "--yes")


def check_changed_foreign_key(cluster, client):
    create(client, "t", "SINGLE")
    query(client, f"CREATE SHARDING RULE FOR DATABASE {client.database} FOREIGN KEYS NOT ENFORCED")
    query(client, "CREATE TABLE child (id INT PRIMARY KEY, t INT, FOREIGN KEY (t) REFERENCES t (id))")
    assert_refused(cluster, "reshard", "start", "--rule", f"{client.database}.child", "HASH (id)")
    query(client, f"DROP SHARDING RULE FOR DATABASE {client.database}")


def check_import(cluster, client):
    query(client, f"DROP DATABASE {client.database}")
    with cluster.server("s1") as server:
        query(server, f"CREATE DATABASE {client.database} COLLATE latin1_bin")
        query(server, f"CREATE TABLE {client.database}.t (id INT PRIMARY KEY, name TEXT)")
    imported = cluster.shardctl("database", "import", client.database, "--from", "s1", "--yes")
    assert "new snapshot" in imported.stdout, imported.stdout
    query(client, f"INSERT INTO {client.database}.t VALUES (1, 'a')")


@disruptive
def check_reverted_row_move(cluster, client):
    create(client, "t", "HASH (id)")
    with writing(cluster, client, "t"):
        cluster.shardctl("reshard", "start", "--slots", f"{client.database}.t", "0-3000", "s1", "--yes")
        job = job_of(cluster, client)
        with cluster.server("s1") as server:
            query(server, "LOCK TABLES shardwright_sys.stream_marker READ")
            cluster.shardctl("reshard", "cutover", job, "--no-wait", "--yes")
            wait_for("the revert", lambda: "too slow" in str(cluster.json("reshard", "status")))
        wait_for("the cutover", lambda: "rollback window" in str(cluster.json("reshard", "status")))
        cluster.shardctl("reshard", "finish", job, "--yes")


@disruptive
def check_shards(cluster, client):
    shard = cluster.add_shard()
    create(client, "t", f"SINGLE ON {shard}")
    create(client, "everywhere", "REFERENCE")
    with writing(cluster, client, "t"), writing(cluster, client, "everywhere"):
        cluster.shardctl("shard", "remove", shard, "--drain", "--yes")
        for name in (shard, shard.replace("s", "r")):
            cluster.kill(name)
    # The last scan of the removed shard has probably seen commits in flight.
    for proxy in cluster.proxies:
        wait_for("recovery to forget the shard", lambda: gauge(cluster, "prepared_branches", proxy) == 0)


def start_empty_server(cluster, name):
    cluster.start_server(name)
    with cluster.await_login(name) as server:
        query(server, "SET sql_log_bin = 0")
        query(server, f"CREATE USER shardwright_manager IDENTIFIED BY '{PASSWORD}'")
        query(server, "GRANT ALL ON *.* TO shardwright_manager WITH GRANT OPTION")


@disruptive
def check_migration(cluster, client):
    table = f"{client.database}.t"
    start_empty_server(cluster, "old")
    with cluster.await_login("old") as server:
        query(server, f"CREATE DATABASE {client.database}")
        query(server, f"CREATE TABLE {table} (id INT PRIMARY KEY)")
    cluster.shardctl("shard", "add", "old", "127.0.0.1", "--port", str(cluster.ports["old"]), "--external")
    cluster.shardctl("database", "import", client.database, "--from", "old", "--yes")
    cluster.shardctl("reshard", "start", "--rule", table, "HASH (id)", "--auto", "--yes")
    query(client, "INSERT INTO t VALUES (1), (2), (3), (4)")
    cluster.replica.compare(client.database)
    cluster.shardctl("reshard", "rollback", job_of(cluster, client), "--yes")
    cluster.shardctl("shard", "remove", "old", "--yes")
    cluster.kill("old")


@disruptive
def check_restore(cluster, client):
    backups = cluster.directory / "backups"
    create(client, "t", "REFERENCE")
    with writing(cluster, client, "t"):
        cluster.shardctl("backup", "create", "--to", backups)
    restore = ["restore", "--from", backups, "--yes", "--user", "shardwright_manager"]
    restore += ["--password-file", cluster.directory / "manager.pw"]
    targets = {shard["name"]: f"restored-{shard['name']}" for shard in cluster.json("shard", "list")}
    for shard, target in targets.items():
        start_empty_server(cluster, target)
        restore += ["--shard", f"{shard}={cluster.address(target)}"]
    cluster.shardctl(*restore)
    for target in targets.values():
        with cluster.await_login(target) as server:
            assert query(server, f"SELECT * FROM {client.database}.t")
            assert not query(server, "SHOW TABLES FROM shardwright_sys LIKE 'stream_chunk'")
        cluster.kill(target)
