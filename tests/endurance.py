#!/usr/bin/env python3
"""Runs a mixed load for hours on two shards with replicas and two proxies, and kills a primary at each interval.

Beside the load run connection churn, DDL, scheduled backups, and the change stream with a replica as its consumer.
Fails if a write is lost, a client gets an error outside a failover, or memory, descriptors, connections or
internal tables do not level off. Failures are listed at the end. In a run of less than two hours, caches and
retention periods are still filling, which counts as growth.
"""
import argparse
import time
from pathlib import Path

from large_cluster import report, run_on_cluster, wait_for
from steady_state import checks
from steady_state.clients import Client, Failures, await_progress, check_clients
from steady_state.cluster import EnduranceCluster
from steady_state.growth import check_growth
from steady_state.samples import Sampler
from steady_state.workload import Workload

SAMPLES_PER_INTERVAL = 20


def prepare(cluster, interval_s):
    """Retention lasts one interval, so that it deletes as much as is added for most of the run."""
    keep = ["--keep", f"{interval_s}s"]
    cluster.shardctl("stream", "enable", *keep, "--yes")
    cluster.replica.seed()
    every = f"{interval_s * 2 // 5}s"
    cluster.shardctl("backup", "schedule", "--to", cluster.backups, "--every", every, *keep, "--yes")


def fail_over(cluster, shard, clients, failures):
    cluster.await_instances()
    victim = cluster.primary(shard)
    began = time.monotonic()
    with failures.failover():
        cluster.kill(victim)
        try:
            wait_for(f"a new primary of {shard}", lambda: cluster.primary(shard) != victim)
        finally:
            cluster.start_server(victim)
        replaced_s = time.monotonic() - began
        cluster.await_instances()
        await_progress(clients)
    total_s = time.monotonic() - began
    report(f"shard {shard}: server {victim} was replaced after {replaced_s:.0f} s, and is back after {total_s:.0f} s")


def run_intervals(cluster, clients, failures, interval_s):
    began = time.monotonic()
    for number in range(round(cluster.options.minutes * 60 / interval_s)):
        cpu_s = cluster.total_cpu_seconds()
        interval_began_ms = time.time() * 1_000
        cluster.run_until(began + (number + 0.5) * interval_s)
        with failures.collect("failover"):
            fail_over(cluster, cluster.shards[number % len(cluster.shards)], clients, failures)
        cluster.run_until(began + (number + 1) * interval_s)
        with failures.collect("backups"):
            checks.check_backup_since(cluster, interval_began_ms)
        with failures.collect("jobs"):
            checks.check_jobs_since(cluster, interval_began_ms, failures)
        cores = (cluster.total_cpu_seconds() - cpu_s) / (time.time() - interval_began_ms / 1_000)
        operations = sum(client.done.total() for client in clients)
        report(f"interval {number + 1}: {cores:.2f} cores; {operations} operations and {len(failures)} failures so far")


def run(cluster):
    interval_s = round(cluster.options.interval_minutes * 60)
    failures = Failures()
    cluster.start()
    workload = Workload(cluster, failures, interval_s)
    prepare(cluster, interval_s)
    sampler = Sampler(cluster, failures)
    clients = [*workload.clients(), Client(failures, "sampler", [sampler.sample], interval_s / SAMPLES_PER_INTERVAL)]
    report(f"the load begins; the samples and logs go to {cluster.output}")
    for client in clients:
        client.start()
    with failures.collect("run"):
        run_intervals(cluster, clients, failures, interval_s)
    for client in clients:
        client.stopping.set()
    final_checks = {
        "clients": lambda: check_clients(clients),
        "acknowledged writes": workload.check_writes,
        "change stream": lambda: checks.check_consumer(cluster),
        "backups": lambda: checks.check_archive(cluster),
        "logs": lambda: checks.check_logs(cluster),
        "growth": lambda: check_growth(sampler.samples),
    }
    for name, check in final_checks.items():
        with failures.collect(name):
            check()
    failures.check()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bin_dir", type=Path, help="directory with shardwright and shardctl")
    parser.add_argument("--mysql", type=Path, help="directory of `tests/servers/mysql.sh get`; else MariaDB")
    parser.add_argument("--minutes", type=float, default=120, help="duration of the load")
    parser.add_argument("--interval-minutes", type=float, default=10, help="time between two failovers")
    parser.add_argument("--output", type=Path, help="for samples and logs [default: in test-logs beside bin_dir]")
    parser.set_defaults(shards=2, proxies=2, attach=None)
    run_on_cluster(parser, EnduranceCluster, run)


if __name__ == "__main__":
    main()
