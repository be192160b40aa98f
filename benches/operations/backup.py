#!/usr/bin/env python3
"""A backup of two MariaDB shards and its restore, relative to mariadb-dump and its reload on both shards at once.

Also compares the rate of transfers with and without binlog archiving. Needs SPARES=2 and zstd.
"""
import os
import shlex
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from common import cluster, rounds, sysbench
from common.cluster import PROXY

SOURCES = {primary.shard: primary.port for primary in cluster.primaries()}
TARGETS = dict(zip(SOURCES, map(int, os.environ["SPARE_PORTS"].split()), strict=True))
# On each shard.
ACTIVE_ACCOUNTS = 1000


def load(half):
    cluster.recreate(PROXY, "bank").execute(
        "create table account (id int primary key, balance bigint not null, owner varchar(128), key (balance))"
        f" shard by range (id) (partition a values less than ({half + 1}) on s1,"
        " partition b values less than (maxvalue) on s2)")
    for n, port in enumerate(SOURCES.values()):
        cluster.connect(port, database="bank").execute(
            f"insert into account select seq, seq % 977, sha2(seq, 512) from seq_{n * half + 1}_to_{(n + 1) * half}")


def in_parallel(pipelines):
    commands = [["bash", "-o", "pipefail", "-c", pipeline] for pipeline in pipelines]
    list(ThreadPoolExecutor().map(subprocess.check_call, commands))


def dump(directory):
    in_parallel(f"{shlex.join(cluster.client_command(port, 'mariadb-dump'))} --single-transaction --databases bank"
                f" | zstd -q1 >{directory}/{shard}.zst" for shard, port in SOURCES.items())


def reload(directory):
    in_parallel(f"zstd -dc {directory}/{shard}.zst | {shlex.join(cluster.client_command(port))}"
                for shard, port in TARGETS.items())


def back_up(directory):
    cluster.shardctl("backup", "create", "--to", f"{directory}/backups")


def restore(directory):
    servers = (f"--shard={shard}=127.0.0.1:{port}" for shard, port in TARGETS.items())
    cluster.shardctl("restore", "--from", f"{directory}/backups", *servers)


def seconds_on_empty_targets(function, directory):
    for port in TARGETS.values():
        for database in ("bank", "shardwright_sys"):
            cluster.connect(port).execute(f"drop database if exists {database}")
    return rounds.seconds(function, directory)


def rates_with_and_without_archiving(half, seconds):
    left, right = (" ".join(map(str, range(first, first + ACTIVE_ACCOUNTS))) for first in (1, half + 1))
    transfers = [sysbench.TRANSFER, "--mysql-db=bank", "--mode=xa", "--threads=6", f"--time={seconds}",
                 f"--left={left}", f"--right={right}"]
    without = sysbench.rate(PROXY, *transfers)
    cluster.shardctl("backup", "schedule")
    time.sleep(1)
    archiving = sysbench.rate(PROXY, *transfers)
    cluster.shardctl("backup", "schedule", "--off", "--yes")
    return archiving, without


def main():
    options = rounds.options(__doc__, seconds=5, rows=600_000)
    half = options.rows // 2
    load(half)
    with tempfile.TemporaryDirectory() as directory:
        times = [[rounds.seconds(way, directory) for way in (back_up, dump)] for _ in range(options.rounds)]
        rounds.compare("backup time, relative to mariadb-dump with zstd", *zip(*times), " s")
        times = [[seconds_on_empty_targets(way, directory) for way in (restore, reload)] for _ in range(options.rounds)]
        rounds.compare("restore time, relative to reloading that dump", *zip(*times), " s")
        rates = [rates_with_and_without_archiving(half, options.seconds) for _ in range(options.rounds)]
        rounds.compare("transfers with binlog archiving, relative to without", *zip(*rates), "/s", 0)


main()
