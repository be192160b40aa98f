#!/usr/bin/env python3
"""A workload derived from TPC-C on one server, and on the first 1, 2, ... shards of a cluster.

Each primary has eight small warehouses, each with one client that never pauses, and a capped CPU. The rate counts
transactions of all five kinds.
"""
import collections
import itertools
import pathlib
import random

from common import cluster, rounds, sysbench

WAREHOUSES = 8  # per primary
ITEMS = 500
DISTRICTS = 10  # per warehouse
CUSTOMERS = 30  # per district
ORDERS = 6  # per district at the start, all undelivered
LINES = 10  # per order at the start
# The columns w, d, c, o and i are the ids of a warehouse, district, customer, order and item.
TABLES = {
    "warehouse": "w int primary key, name varchar(10), tax decimal(4,4), ytd decimal(12,2)",
    "district": "w int, d int, name varchar(10), tax decimal(4,4), ytd decimal(12,2), next_order int,"
                " primary key (w, d)",
    "customer": "w int, d int, c int, first_name varchar(16), last_name varchar(16), credit char(2),"
                " discount decimal(4,4), balance decimal(12,2), ytd decimal(12,2), payments int,"
                " deliveries int, data varchar(500), primary key (w, d, c),"
                " key (w, d, last_name, first_name)",
    "history": "w int not null, d int, customer_w int, customer_d int, c int, paid datetime,"
               " amount decimal(6,2)",
    "orders": "w int, d int, o int, c int, entered datetime, carrier int, line_count int,"
              " primary key (w, d, o), key (w, d, c, o)",
    "new_order": "w int, d int, o int, primary key (w, d, o)",
    "order_line": "w int, d int, o int, line int, i int, supply_w int, delivered datetime, quantity int,"
                  " amount decimal(6,2), info char(24), primary key (w, d, o, line)",
    "stock": "w int, i int, quantity int, ytd int, order_count int, remote_count int, info char(24),"
             " primary key (w, i)",
    "item": "i int primary key, name varchar(24), price decimal(5,2)",
}

# `shards` is empty for the plain server.
Target = collections.namedtuple("Target", "name port database shards pids")


def keys(*counts):
    return itertools.product(*(range(1, count + 1) for count in counts))


def initial_rows(warehouses):
    orders = list(keys(warehouses, DISTRICTS, ORDERS))
    return {
        "warehouse": [(*key, "name", 0.1, 0) for key in keys(warehouses)],
        "district": [(*key, "name", 0.1, 0, ORDERS + 1) for key in keys(warehouses, DISTRICTS)],
        "customer": [(w, d, c, f"first{c}", f"last{c // 3}", "GC" if c % 10 else "BC", 0.1, 0, 0, 0, 0,
                      "x" * 300) for w, d, c in keys(warehouses, DISTRICTS, CUSTOMERS)],
        "orders": [(w, d, o, o, "2020-01-01", None, LINES) for w, d, o in orders],
        "new_order": orders,
        "order_line": [(w, *key, random.randint(1, ITEMS), w, None, 5, 50, "x" * 24)
                       for w, *key in keys(warehouses, DISTRICTS, ORDERS, LINES)],
        "stock": [(*key, random.randint(10, 100), 0, 0, 0, "x" * 24) for key in keys(warehouses, ITEMS)],
        "item": [(*key, "name", random.randint(1, 100)) for key in keys(ITEMS)],
    }


def rule(table, shards):
    if not shards:
        return ""
    if table == "item":
        return "shard by reference"
    # A hash would spread so few warehouses unevenly.
    partitions = ", ".join(f"partition p{n} values less than ({n * WAREHOUSES + 1}) on {shard}"
                           for n, shard in enumerate(shards, 1))
    return f"shard by range (w) ({partitions})" + " with warehouse" * (table != "warehouse")


def load(target):
    cursor = cluster.recreate(target.port, target.database)
    for table, columns in TABLES.items():
        cursor.execute(f"create table {table} ({columns}) {rule(table, target.shards)}")
    for table, rows in initial_rows(WAREHOUSES * len(target.pids)).items():
        insert = f"insert into {table} values ({', '.join(['%s'] * len(rows[0]))})"
        # One shard at a time, which needs no distributed transaction.
        size = len(rows) if table == "item" else len(rows) // len(target.pids)
        for start in range(0, len(rows), size):
            cursor.executemany(insert, rows[start:start + size])


def run(target, seconds):
    arguments = [pathlib.Path(__file__).with_suffix(".lua"), f"--mysql-db={target.database}", f"--items={ITEMS}",
                 f"--customers={CUSTOMERS}", f"--threads={WAREHOUSES * len(target.pids)}",
                 f"--time={seconds}"]
    return sysbench.measure(target.port, arguments, target.pids).rate


def main():
    options = rounds.options(__doc__, seconds=4)
    shards, _, pids = zip(*cluster.primaries())
    plain = cluster.pid_on(cluster.PLAIN)
    targets = [Target("one server", cluster.PLAIN, "tpcc", [], [plain])]
    for count in range(1, len(shards) + 1):
        targets.append(Target(f"{count} shards", cluster.PROXY, f"tpcc{count}", shards[:count], pids[:count]))
    for target in targets:
        load(target)
    for target in targets:
        run(target, 1)  # opens the pools and warms the caches
    cluster.cap([*pids, plain])
    theirs, *ours = zip(*([run(target, options.seconds) for target in targets] for _ in range(options.rounds)))
    for target, rates in zip(targets[1:], ours):
        rounds.compare(f"{target.name}: throughput relative to one server", rates, theirs, "/s", 1)


main()
