#!/usr/bin/env python3
"""Tests the change stream on two shards with replicas and two proxies.

Under load, a plain replica and Debezium take their snapshots and follow through the steps `producer` (which
kills it), `failover`, `alter` and `reshard`. Fails unless the replica's totals are right at every read, and
both end with the cluster's rows. `--only cases` instead runs the cases in tests/stream/cases,
`--only incremental` Debezium's incremental snapshots, and `--only canal` Canal.
"""
import argparse
import traceback
from pathlib import Path

from large_cluster import report, run_on_cluster
from stream import canal, incremental_snapshots
from stream.bank import create_bank
from stream.case import all_cases, run_case
from stream.cluster import StreamCluster
from stream.faults import STEPS, follow_under_load

CONSUMERS = {"incremental": incremental_snapshots.run, "canal": canal.run}


def select_cases(words):
    selected = {}
    for word in words:
        cases = all_cases().items()
        matches = {name: case for name, case in cases if word in ("cases", name, name.split(".")[0])}
        assert matches, f"there is no step or case {word}"
        selected |= matches
    return selected


def run_cases(cluster, cases):
    failed = []
    # The disruptive ones run last, so that the others see the cluster as it was started.
    for name in sorted(cases, key=lambda name: hasattr(cases[name], "is_disruptive")):
        if cluster.options.attach and hasattr(cases[name], "is_disruptive"):
            report(f"{name}: skipped")
            continue
        try:
            run_case(cluster, name, cases[name])
            report(f"{name}: ok")
        except Exception:
            report(f"{name}: FAILED\n{traceback.format_exc()}")
            failed.append(name)
            if cluster.options.attach:
                cluster.replica.catch_up()
            else:
                cluster.restart_stream()
    assert not failed, f"failed cases: {failed}"


def run(cluster):
    options = cluster.options
    steps = [word for word in options.only if word in STEPS]
    cases = select_cases(word for word in options.only if word not in STEPS | CONSUMERS)
    if options.attach:
        assert not steps, "--attach runs only cases"
    else:
        cluster.start()
        create_bank(cluster)
        if steps:
            follow_under_load(cluster, steps)
        else:
            # Several cases fail the same shard over.
            cluster.shardctl("settings", "set", "failover_interval_s", "0")
            cluster.shardctl("stream", "enable", "--yes")
            cluster.replica.seed()
    for word in options.only:
        if word in CONSUMERS:
            CONSUMERS[word](cluster)
    run_cases(cluster, cases)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bin_dir", type=Path, help="directory with shardwright and shardctl")
    parser.add_argument("--mysql", type=Path, help="directory of `tests/servers/mysql.sh get`; else MariaDB")
    parser.add_argument("--debezium", type=Path, help="its directory from tests/applications/install.sh")
    parser.add_argument("--canal", type=Path, help="its directory from tests/applications/install.sh")
    parser.add_argument("--only", nargs="+", default=STEPS, help="steps, `cases`, MODULE or MODULE.CASE")
    parser.add_argument("--attach", type=Path, help="use the cluster that --keep runs in this directory")
    parser.set_defaults(shards=2, proxies=2)
    run_on_cluster(parser, StreamCluster, run)


if __name__ == "__main__":
    main()
