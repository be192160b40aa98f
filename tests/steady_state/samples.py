"""Measures the processes, the servers and the metadata. A series is named "SUBJECT: MEASURE"."""
import contextlib
import json
import os
import re
import time
from collections import Counter
from pathlib import Path

import pymysql

from large_cluster import query
from stream.replica import SYSTEM_DATABASES, databases

MIB = 2**20
# DDL has dropped, replaced or locked a table since it was listed.
CONCURRENT_DDL_ERRORS = {1049, 1146, 1205, 1213, 1412}
OUTSIDE_SYSTEM = f"NOT IN {tuple(SYSTEM_DATABASES)}"
TABLES = f"""SELECT table_schema, table_name FROM information_schema.tables
    WHERE table_type = 'BASE TABLE' AND table_schema {OUTSIDE_SYSTEM}"""
COUNTS = {
    "accounts": "SELECT COUNT(*) FROM mysql.user",
    "grants": "SELECT (SELECT COUNT(*) FROM mysql.db) + (SELECT COUNT(*) FROM mysql.tables_priv)",
    "triggers": f"SELECT COUNT(*) FROM information_schema.triggers WHERE trigger_schema {OUTSIDE_SYSTEM}",
    "routines": f"SELECT COUNT(*) FROM information_schema.routines WHERE routine_schema {OUTSIDE_SYSTEM}",
}
# The lock table also has 1,026 permanent sentinel rows for each bucket of tables, which would hide a leak.
FILTERS = {"shardwright_sys.row_lock": "WHERE gid IS NOT NULL"}


def disk_mib(*paths):
    """Counts allocated blocks, because stores grow their files sparsely."""
    blocks = 0
    for path in paths:
        with contextlib.suppress(FileNotFoundError):
            blocks += os.stat(path).st_blocks
    return blocks * 512 / MIB


def directory_mib(directory):
    return disk_mib(*(Path(parent, name) for parent, _, names in os.walk(directory) for name in names))


def measure_process(pid):
    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return {
        "memory MiB": sum(int(status[field].split()[0]) for field in ("RssAnon", "VmSwap")) / 1_024,
        "descriptors": len(os.listdir(f"/proc/{pid}/fd")),
        "threads": int(status["Threads"]),
    }


def measure_sessions(server):
    return {"connections": int(query(server, "SHOW GLOBAL STATUS LIKE 'Threads_connected'")[0][1])}


def measure_objects(server, data):
    """Tables whose names differ only in numbers or hashes, such as the undo logs, are added up."""
    query(server, "SET lock_wait_timeout = 1")
    tables = query(server, TABLES)
    values = Counter({name: query(server, sql)[0][0] for name, sql in COUNTS.items()})
    values.update(databases=len(databases(server)), tables=len(tables))
    for database, table in tables:
        name = re.sub(r"[0-9a-f]{8,}|\d+", "N", f"{database}.{table}")
        values[f"{name} MiB"] += disk_mib(data / database / f"{table}.ibd")
        count = f"SELECT COUNT(*) FROM `{database}`.`{table}` {FILTERS.get(name, '')}"
        try:
            values[f"{name} rows"] += query(server, count)[0][0]
        except pymysql.MySQLError as error:
            if error.args[0] not in CONCURRENT_DDL_ERRORS:
                raise
    return values


def measure_metadata(state):
    """The collections with a limit of their own are counted, and all else is measured by its size."""
    return {
        "audit records": len(state.pop("audit")),
        "cached requests": len(state.pop("requests")),
        "job records of one type": max(Counter(job["job_type"] for job in state.pop("job_history")).values()),
        **{f"{part} KiB": len(json.dumps(value)) / 1_024 for part, value in state.items() if isinstance(value, dict)},
    }


class Sampler:
    def __init__(self, cluster, failures):
        self.cluster = cluster
        self.failures = failures
        self.began = time.monotonic()
        # The seconds since the start, and the values by series.
        self.samples = []
        self.file = cluster.output / "samples.tsv"
        self.file.write_text("seconds\tseries\tvalue\n")

    def measure(self):
        cluster = self.cluster
        subjects = {}
        for name in cluster.own_processes:
            subjects[name] = measure_process(cluster.processes[name].pid)
            subjects[name]["state MiB"] = directory_mib(cluster.directory / name)
        for proxy in cluster.proxies:
            subjects[proxy]["history MiB"] = directory_mib(cluster.history(proxy))
        # Together, because jobs and their connections move from one proxy to the other.
        subjects["proxies"] = {"descriptors": sum(subjects[proxy].pop("descriptors") for proxy in cluster.proxies)}
        subjects["meta"] |= measure_metadata(json.loads(cluster.get("meta", "/v1/state")))
        subjects["backups"] = {"repository MiB": directory_mib(cluster.backups)}
        servers = {cluster.address(name): name for name in cluster.servers}
        # By role, because the servers take turns.
        for instance in cluster.json("instance", "list"):
            name = servers[instance["address"]]
            with cluster.connect_directly(name) as server:
                subjects[f"{instance['shard']} {instance['role']}"] = measure_sessions(server)
                if instance["role"] == "primary":
                    subjects[instance["shard"]] = measure_objects(server, cluster.directory / name)
        return {f"{subject}: {name}": value for subject in subjects for name, value in subjects[subject].items()}

    def sample(self):
        """Takes no sample during a failover."""
        began = time.time()
        if self.failures.overlaps_failover(began):
            return
        try:
            values = self.measure()
        except Exception:
            if not self.failures.overlaps_failover(began):
                raise
        if not self.failures.overlaps_failover(began):
            self.store(values)

    def store(self, values):
        seconds = time.monotonic() - self.began
        self.samples.append((seconds, values))
        with open(self.file, "a") as file:
            file.writelines(f"{seconds:.0f}\t{series}\t{value:.6g}\n" for series, value in values.items())
