#!/usr/bin/env python3
"""Runs every job that walks whole tables on large ones, and prints the figures of docs/guides/capacity.md.

The cluster has a replica on each shard and two proxies, and its data is on disk. Needs PyMySQL.
"""
import argparse
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from large_tables.cluster import QuickstartCluster
from large_tables.interruptions import interrupt_every_pass
from large_tables.jobs import run_every_job

SCENARIOS = {"jobs": run_every_job, "interruptions": interrupt_every_pass}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bin", type=Path, help="the directory with shardwright and shardctl")
    parser.add_argument("scenario", choices=SCENARIOS)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--mysql", type=Path, help="an installation of tests/servers/mysql.sh [default: MariaDB]")
    parser.add_argument("--only", nargs="+", default=[], metavar="STEP", help="run only these steps")
    parser.add_argument("--hold-s", type=int, default=180, help="how long the throttle holds each pass")
    parser.add_argument("--port", type=int, default=25200, help="the first of 200 ports")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    directory = Path(tempfile.mkdtemp(prefix="size-", dir=options.bin.resolve().parent))
    cluster = QuickstartCluster(options, directory)
    try:
        cluster.start()
        SCENARIOS[options.scenario](cluster, options)
    except BaseException:
        print(f"the logs are in {directory}", file=sys.stderr)
        raise
    finally:
        cluster.stop()
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
