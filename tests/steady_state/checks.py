"""Checks of the work that runs without a client: jobs, backups and the change stream."""
import time

from large_cluster import report, wait_for
from stream.replica import databases

# The size of the job history.
JOBS_MAX = 500


def check_jobs_since(cluster, since_ms, failures):
    """A failover may end a job, but must not leave it waiting for an operator."""
    for job in cluster.json("job", "list", "--limit", str(JOBS_MAX)):
        ended_ms = job["ended_at_ms"]
        has_failed = ended_ms and ended_ms >= since_ms and job["state"] != "completed"
        is_excused = has_failed and failures.overlaps_failover(job["started_at_ms"] / 1_000, ended_ms / 1_000)
        if job["state"] == "paused" or has_failed and not is_excused:
            failures.add(f"a {job['job_type']} job", f"{job['state']}: {job['description']}: {job['last_error']}")


def check_backup_since(cluster, since_ms):
    backups = cluster.json("backup", "list")["backups"]
    assert any(backup["point_ms"] >= since_ms for backup in backups), "an interval has passed without a backup"


def check_archive(cluster):
    now_ms = time.time() * 1_000

    def has_restore_point():
        return any(window["to_ms"] >= now_ms for window in cluster.json("backup", "list")["windows"])

    wait_for("a restore point after the load", has_restore_point)
    cluster.shardctl("backup", "verify", "--yes")
    report("the archive reaches the end of the load, and the backups are intact")


def check_consumer(cluster):
    cluster.replica.compare("bank")
    with cluster.client() as client, cluster.replica.connect() as server:
        assert databases(server) == databases(client), f"the consumer has the databases {databases(server)}"
    report("the consumer of the change stream has the cluster's definitions and rows")


def check_logs(cluster):
    """A background task that panics is restarted, so only the log shows it."""
    for name in cluster.own_processes:
        with open(cluster.directory / f"{name}.log", errors="replace") as log:
            panics = [line for line in log if "panicked" in line]
        assert not panics, f"{name} has logged {len(panics)} panics; first: {panics[0]}"
