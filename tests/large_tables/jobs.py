"""Runs each job once beside the writers, and checks the rows after it."""
import shutil
import time
from contextlib import contextmanager, suppress

import pymysql
from large_cluster import report, wait_for

from large_tables.cluster import run_on
from large_tables.data import LargeTables

PROXY_MIB_MAX = 500
AT_ONCE = ["--auto", "--yes", "--rollback-window-s", 0]


@contextmanager
def timed(name, rows, gigabytes):
    began = time.monotonic()
    yield
    seconds = time.monotonic() - began
    rate = gigabytes / seconds * 3600
    report(f"{name}: {seconds:.0f} s, {seconds / rows * 1e6:.1f} µs per row, {rate:.1f} GB per hour")


def await_jobs(cluster):
    """Waits until all jobs have completed, and the replicas have caught up."""
    while unfinished := [job for job in cluster.ctl("job", "list") if job["state"] != "completed"]:
        assert all(job["state"] == "running" for job in unfinished), unfinished
        # An ALTER that adds a global index keeps its rollback window open for a while.
        if all("rollback window is open" in job["progress"] for job in unfinished):
            cluster.try_ctl("reshard", "finish", unfinished[0]["job"], "--yes")
        time.sleep(0.5)
    while any((instance["lag_ms"] or 0) > 2_000 for instance in cluster.ctl("instance", "list")):
        time.sleep(0.5)


def split(cluster, tables):
    with timed("split", tables.rows, tables.gigabytes("entry")):
        cluster.ctl("reshard", "start", "--split", "s1", "s2", *AT_ONCE)


def key_change(cluster, tables):
    with timed("key change", tables.rows, tables.gigabytes("entry")):
        cluster.ctl("reshard", "start", "--rule", "big.entry", "HASH (id) ON (s1, s2)", *AT_ONCE)


def alter(cluster, tables):
    cluster.ctl("settings", "set", "online_ddl_rollback_window_s", 0)
    with timed("online ALTER", tables.rows, tables.gigabytes("event")):
        cluster.sql("ALTER TABLE big.event MODIFY amount BIGINT NOT NULL, LOCK = NONE")


def index(cluster, tables):
    with timed("index build", tables.rows, tables.gigabytes("entry")):
        cluster.sql("ALTER TABLE big.entry ADD UNIQUE KEY by_ref (ref)")
    cluster.ctl("index", "verify", "big.entry")


def rebuild(cluster, tables):
    replica = next(iter(cluster.instances("replica")))
    with timed("replica rebuild, one of two shards", tables.rows, tables.gigabytes("entry", "event") / 2):
        cluster.ctl("instance", "rebuild", replica, "--force", "--yes")
    with timed("replica verification, one of two shards", tables.rows, tables.gigabytes("entry", "event") / 2):
        cluster.ctl("instance", "verify", replica)


def backup(cluster, tables):
    location = cluster.directory / "backups"
    gigabytes = tables.gigabytes("entry", "event")
    acknowledged = tables.writers.acknowledged()
    with timed("backup", 2 * tables.rows, gigabytes):
        cluster.ctl("backup", "create", "--to", location)
    with timed("restore, with the start of its servers", 2 * tables.rows, gigabytes):
        port = cluster.restore(location)
    tables.check(port, acknowledged)
    cluster.stop("restored")
    shutil.rmtree(cluster.directory / "restored")


def try_unlogged(port, statement):
    """Returns false if the cluster has made the replica read-only again too soon."""
    with suppress(pymysql.OperationalError):
        run_on(port, "SET sql_log_bin = 0, GLOBAL read_only = OFF", statement)
        return True
    return False


def difference(cluster, tables):
    replica, port = list(cluster.instances("replica").items())[1]
    row = tables.rows // 2
    damage = f"UPDATE big.event SET ref = 'damaged' WHERE day = '2026-02-01' AND id = {row}"
    wait_for("a change of the replica", lambda: try_unlogged(port, damage))
    result = cluster.try_ctl("instance", "verify", replica)
    assert result.returncode == 1 and f"(2026-02-01, {row})" in result.stdout + result.stderr, result
    report("verification has found the one changed row")


STEPS = [split, key_change, alter, backup, rebuild, index, difference]


def run_every_job(cluster, options):
    tables = LargeTables(cluster, options.rows)
    tables.load()
    report(f"loaded {options.rows} rows, {tables.gigabytes('entry', 'event'):.2f} GB")
    tables.writers.start()
    for step in STEPS:
        if not options.only or step.__name__ in options.only:
            await_jobs(cluster)
            step(cluster, tables)
            tables.check(cluster.proxies[0])
    peak = cluster.peak_proxy_mib()
    report(f"peak memory of a proxy: {peak} MiB; writes {tables.writers.done}, failed {tables.writers.failed}")
    assert peak < PROXY_MIB_MAX
