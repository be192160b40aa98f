"""Runs each pass of the bulk engine on two equal tables: undisturbed, and with kills and a lagging replica."""
import threading
import time
from contextlib import suppress

import pymysql
from large_cluster import query, report

from large_tables.cluster import connect, run_on
from large_tables.data import create_database, fill
from large_tables.jobs import AT_ONCE, await_jobs

KILLS = 5
READ_RATIO_MAX = 1.3
# The throttle holds a pass once a replica lags by 10 s.
LAG_S = 15
STAGE_S_MAX = 300
COLUMNS = """(account BIGINT, id BIGINT, amount INT NOT NULL, ref CHAR(32), note VARCHAR(200),
    PRIMARY KEY (account, id), UNIQUE KEY (ref))"""
# With equal rules, the tables would form a table group and be resharded together.
LAST_BOUNDS = {"calm": 2_000_000_000, "disturbed": 2_000_000_001}


def rule(table, first_bound=1_000_000_000):
    return f"""RANGE (account) (PARTITION a VALUES LESS THAN ({first_bound}) ON s1,
        PARTITION b VALUES LESS THAN ({LAST_BOUNDS[table]}) ON s2) TRUST UNIQUE (ref)"""


def table_import(cluster, table):
    """Checks the placement of the rows, and then verifies the unique key as `index verify` does."""
    cluster.try_ctl("table", "import", f"big.{table}", rule(table))


def index_build(cluster, table):
    cluster.sql(f"ALTER TABLE big.{table} ADD UNIQUE KEY by_id (id)")


def index_rebuild(cluster, table):
    """Also looks for stale entries."""
    cluster.try_ctl("index", "rebuild", f"big.{table}")


def resharding(cluster, table):
    """The backfill and its verification."""
    moved = rule(table, first_bound=1)
    cluster.try_ctl("reshard", "start", "--rule", f"big.{table}", moved, *AT_ONCE)


def partition_expiry(cluster, table):
    cluster.sql(f"ALTER TABLE big.{table} TRUNCATE PARTITION b")


PASSES = [table_import, index_build, index_rebuild, resharding, partition_expiry]


class ReadCounter:
    """Counts the rows that the primaries read from now on."""

    def __init__(self, cluster):
        self.servers = [connect(port) for port in cluster.primaries()]
        self.start = 0
        self.start = self.rows()

    def rows(self):
        sql = "SHOW GLOBAL STATUS WHERE Variable_name IN ('Rows_read', 'Innodb_rows_read')"
        return sum(max(int(value) for _, value in query(server, sql)) for server in self.servers) - self.start


def in_background(work, *arguments):
    def until_its_proxy_dies():
        with suppress(pymysql.OperationalError):
            work(*arguments)

    threading.Thread(target=until_its_proxy_dies, daemon=True).start()


def has_running_job(cluster):
    return any(job["state"] == "running" for job in cluster.ctl("job", "list"))


def hold_by_lag(cluster, counter, seconds):
    """Blocks the appliers. Returns the rows that were read once the throttle must have noticed."""
    replicas = [connect(port) for port in cluster.instances("replica").values()]
    for replica in replicas:
        query(replica, "FLUSH TABLES WITH READ LOCK")
    # A pass could end before the lag shows, so it gets to see that when it resumes.
    cluster.kill_and_start_proxies(pause_s=LAG_S)
    time.sleep(LAG_S)
    before = counter.rows()
    time.sleep(seconds)
    assert has_running_job(cluster), "the job has not waited"
    read = counter.rows() - before
    for replica in replicas:
        replica.close()
    return read


def disturb(cluster, counter, undisturbed_rows, options):
    for kill in range(1, KILLS + 1):
        deadline = time.monotonic() + STAGE_S_MAX
        while counter.rows() < undisturbed_rows * kill / (KILLS + 3):
            assert time.monotonic() < deadline, f"the pass has not advanced to kill {kill}"
            time.sleep(0.01)
        if kill == 2:
            read = hold_by_lag(cluster, counter, options.hold_s)
            assert read < undisturbed_rows / 10, f"{read} rows were read while the replicas lagged"
        else:
            cluster.kill_and_start_proxies()
        assert has_running_job(cluster), f"the job has ended before kill {kill}"


def interrupt_every_pass(cluster, options):
    create_database(cluster)
    ports = cluster.primaries()
    for table in ["calm", "disturbed"]:
        for port in ports:
            run_on(port, f"CREATE TABLE big.{table} {COLUMNS}")
        fill(ports[0], table, range(options.rows), "1 + id DIV 10")
    wasteful = []
    for work in PASSES:
        await_jobs(cluster)
        if options.only and work.__name__ not in options.only:
            # The later passes need its result.
            for table in ["calm", "disturbed"]:
                work(cluster, table)
            continue
        counter = ReadCounter(cluster)
        work(cluster, "calm")
        await_jobs(cluster)
        undisturbed_rows = counter.rows()

        counter = ReadCounter(cluster)
        in_background(work, cluster, "disturbed")
        disturb(cluster, counter, undisturbed_rows, options)
        await_jobs(cluster)
        ratio = counter.rows() / undisturbed_rows
        report(f"{work.__name__}: read {ratio:.2f} times the {undisturbed_rows} rows of an undisturbed run")
        if ratio > READ_RATIO_MAX:
            wasteful.append(work.__name__)
        sums = [cluster.sql(f"SELECT COUNT(*), SUM(CRC32(ref)) FROM big.{table}") for table in ["calm", "disturbed"]]
        assert sums[0] == sums[1], sums
    assert not wasteful, f"these have read more than {READ_RATIO_MAX} times the rows: {wasteful}"
