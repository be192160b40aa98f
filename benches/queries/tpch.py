#!/usr/bin/env python3
"""Time of the TPC-H queries of tests/compare/schemas/tpch.sql, relative to one server.

Results are compared, in any order. Needs tpchgen-cli, from PyPI.
"""
import pathlib
import re
import subprocess
import sys
import tempfile
import time

from common import cluster, rounds
from common.cluster import PLAIN, PROXY

SCRIPT = (pathlib.Path(__file__).parents[2] / "tests/compare/schemas/tpch.sql").read_text()
SCHEMA, *PARTS = re.split(r"^-- (Q\d+).*\n", re.sub(r"\{\{(.*?) //.*?\}\}", r"\1", SCRIPT, flags=re.S), flags=re.M)
QUERIES = dict(zip(PARTS[::2], PARTS[1::2]))


def load(port, directory):
    cursor = cluster.recreate(port, "tpch")
    for create, name in re.findall(r"^(CREATE TABLE (\w+) .*?);", SCHEMA, flags=re.S | re.M):
        cursor.execute(create)
        rows = [line.split("|")[:-1] for line in open(f"{directory}/{name}.tbl")]
        cursor.executemany(f"insert into {name} values ({', '.join(['%s'] * len(rows[0]))})", rows)
        cursor.execute(f"analyze table {name}")
    return cursor


def timed(cursor, query):
    start, rows = time.perf_counter(), []
    for text in filter(str.strip, re.sub(r"^--.*", "", query, flags=re.M).split(";")):
        rows += cluster.rows(cursor, text)
    return time.perf_counter() - start, sorted(map(repr, rows))


def run_both(name, proxy, plain):
    (ours, result), (theirs, expected) = timed(proxy, QUERIES[name]), timed(plain, QUERIES[name])
    if result != expected:
        sys.exit(f"different results: {name}")
    return ours, theirs


def main():
    options = rounds.options(__doc__, scale=0.1)
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(["tpchgen-cli", "-s", str(options.scale), "--output-dir", directory], check=True)
        proxy, plain = load(PROXY, directory), load(PLAIN, directory)
    times = []
    for name in QUERIES:
        run_both(name, proxy, plain)  # warms the caches
        times.append(list(zip(*(run_both(name, proxy, plain) for _ in range(options.rounds)))))
        rounds.compare(name, *times[-1], " s", 3)
    ours, theirs = ([sum(in_round) for in_round in zip(*side)] for side in zip(*times))
    rounds.compare("all queries: time relative to one server", ours, theirs, " s")


main()
