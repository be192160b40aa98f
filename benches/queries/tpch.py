#!/usr/bin/env python3
"""Times the TPC-H queries of tests/compare/schemas/tpch.sql through a proxy and on one server.

    pip install pymysql tpchgen-cli && tpchgen-cli -s 0.1 --output-dir DIR
    tpch.py PROXY_PORT PLAIN_PORT DIR

The proxy is a quickstart (root, no password); the plain server has a user sb with password sb. Each query runs
twice on each side, and the faster run counts. Results are compared, in any order.
Under production_shape.sh, both sides take root with PASSWORD.
"""
import os
import pathlib
import re
import sys
import time

import pymysql

PASSWORD = os.environ.get("PASSWORD", "")
PLAIN_LOGIN = ("root", PASSWORD) if PASSWORD else ("sb", "sb")
SCRIPT = (pathlib.Path(__file__).parent.parent / "tests/compare/schemas/tpch.sql").read_text()
SCHEMA, *QUERIES = re.split(r"^-- (Q\d+).*\n", re.sub(r"\{\{(.*?) //.*?\}\}", r"\1", SCRIPT, flags=re.S), flags=re.M)


def load(port, user, password):
    cursor = pymysql.connect(host="127.0.0.1", port=int(port), user=user, password=password, autocommit=True,
                             ssl_disabled=True).cursor()
    for text in ("drop database if exists tpch", "create database tpch character set utf8mb4", "use tpch"):
        cursor.execute(text)
    for create, name in re.findall(r"^(CREATE TABLE (\w+) .*?);", SCHEMA, flags=re.S | re.M):
        cursor.execute(create)
        rows = [line.split("|")[:-1] for line in open(f"{sys.argv[3]}/{name}.tbl")]
        cursor.executemany(f"insert into {name} values ({', '.join(['%s'] * len(rows[0]))})", rows)
        cursor.execute(f"analyze table {name}")
    return cursor


def timed(cursor, query):
    start, rows = time.perf_counter(), []
    for text in filter(str.strip, re.sub(r"^--.*", "", query, flags=re.M).split(";")):
        cursor.execute(text)
        rows += cursor.fetchall()
    return time.perf_counter() - start, sorted(map(repr, rows))


proxy, plain = load(sys.argv[1], "root", PASSWORD), load(sys.argv[2], *PLAIN_LOGIN)
print(f"{'query':6} {'plain s':>8} {'proxy s':>8} {'ratio':>7}")
ours, theirs = 0, 0
for name, query in zip(QUERIES[::2], QUERIES[1::2]):
    (a, result), (b, expected) = (min(timed(side, query) for _ in range(2)) for side in (proxy, plain))
    if result != expected:
        sys.exit(f"different results: {name}")
    ours, theirs = ours + a, theirs + b
    print(f"{name:6} {b:8.2f} {a:8.2f} {a / b:6.1f}x", flush=True)
print(f"{'total':6} {theirs:8.2f} {ours:8.2f} {ours / theirs:6.2f}x")
