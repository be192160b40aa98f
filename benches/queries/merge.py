#!/usr/bin/env python3
"""Time of queries whose results the proxy merges, relative to one server with the same rows.

The client is the mariadb program, because parsing large results in Python would hide the difference.
"""
import random
import statistics
import subprocess

from common import cluster, rounds
from common.cluster import PLAIN, PROXY

COLUMNS = ("id int not null primary key, g int not null, v int not null, d decimal(10,2) not null,"
           " s varchar(20) not null")
QUERIES = [
    "SELECT COUNT(*), SUM(v) FROM t",
    "SELECT * FROM t ORDER BY v LIMIT 10",
    "SELECT g, COUNT(*), SUM(d) FROM t GROUP BY g",
    "SELECT g, GROUP_CONCAT(id ORDER BY v) FROM t GROUP BY g",
]
# A query is repeated for this long, because the client's startup time varies more than short queries differ.
ROUND_S = 0.4


def load(port, count):
    r = random.Random(7)
    cursor = cluster.recreate(port, "merged")
    cursor.execute(f"create table t ({COLUMNS})" + " shard by hash (id)" * (port == PROXY))
    rows = [(i, r.randrange(35_000), r.randrange(10**9), r.randrange(10**6) / 100, f"name {r.randrange(10**6):06}")
            for i in range(1, count + 1)]
    cursor.executemany("insert into t values (%s, %s, %s, %s, %s)", rows)


def client_seconds(port, statements):
    command = [*cluster.client_command(port), "merged", "-N", "--quick", "-e", statements]
    return rounds.seconds(lambda: subprocess.run(command, stdout=subprocess.DEVNULL, check=True))


def main():
    options = rounds.options(__doc__, rounds=7, rows=200_000)
    startup = {}
    for port in (PROXY, PLAIN):
        load(port, options.rows)
        startup[port] = statistics.median(client_seconds(port, "SELECT 1") for _ in range(7))

    def milliseconds(port, query, times):
        return (client_seconds(port, f"{query};" * times) - startup[port]) * 1000 / times

    for query in QUERIES:
        client_seconds(PROXY, query)  # warms the caches
        times = int(ROUND_S / client_seconds(PLAIN, query)) + 1
        results = [[milliseconds(port, query, times) for port in (PROXY, PLAIN)] for _ in range(options.rounds)]
        rounds.compare(query, *zip(*results), " ms", 1)


main()
