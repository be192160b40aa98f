#!/usr/bin/env python3
"""Time of everyday statements that cross shards, relative to one server that holds all rows.

Both get the same shop. One client runs each statement on both in turn, and compares the results. In each round, a
report runs once, and a short statement --repetitions times, of which the median counts.
"""
import random
import statistics
import sys
import time

from common import cluster, rounds
from common.cluster import PLAIN, PROXY

OPTIONS = rounds.options(__doc__, orders=200_000, repetitions=100)
ORDERS = OPTIONS.orders
USERS, PRODUCTS = ORDERS // 10, ORDERS // 20
TABLES = {
    "users": ("id bigint primary key, email varchar(60), city varchar(20), key (email)", "hash (id)"),
    "products": ("id bigint primary key, name varchar(40), category int, stock int, key (category)", "hash (id)"),
    "orders": ("id bigint, user_id bigint, product_id bigint, state tinyint, total decimal(10,2), day date,"
               " primary key (id, user_id), key (user_id), key (product_id), key (day)", "hash (user_id)"),
}
SHORT = {
    "by key": "select * from orders where user_id = {u} order by id",
    "by secondary index": "select * from users where email = 'u{u}@example.org'",
    "IN list": "select * from products where id in ({p}, {p1}, {p2}) order by id",
    "latest page": "select * from orders where id < {o} order by id desc limit 20",
    "join off the key, one user": "select o.id, p.name from orders o join products p on p.id = o.product_id"
                                  " where o.user_id = {u} order by o.id",
    "three tables, one order": "select o.id, u.email, p.name from orders o join users u on u.id = o.user_id"
                               " left join products p on p.id = o.product_id where o.id = {o}",
    "page of a join": "select o.id, p.name from orders o left join products p on p.id = o.product_id"
                      " where o.id < {o} order by o.id desc limit 20",
    "IN subquery": "select id, name from products where id in (select product_id from orders"
                   " where user_id = {u}) order by id",
    "EXISTS": "select id from products p where id = {p} and exists (select 1 from orders o where o.product_id = p.id)",
    "count of a derived table": "select count(*) from (select id, total from orders where product_id = {p}) t",
    "update with a join": "update products p join orders o on o.product_id = p.id set p.stock = p.stock + 1"
                          " where o.user_id = {u}",
}
REPORTS = {
    "group by day": "select day, count(*), sum(total) from orders group by day order by day",
    "join on the key, grouped": "select u.city, sum(o.total) from orders o join users u on u.id = o.user_id"
                                " group by u.city order by 1",
    "join off the key, grouped": "select p.category, sum(o.total) from orders o join products p on p.id = o.product_id"
                                 " group by p.category order by 1",
    "ratio over a join on the key": "select u.city, sum(o.total) / count(*) from orders o"
                                    " join users u on u.id = o.user_id"
                                    " group by u.city order by 1",
    "count for a pager": "select count(*) from (select o.id, u.email from orders o"
                         " join users u on u.id = o.user_id where o.state < 4) t",
    "count of a join off the key": "select count(*) from orders o left join products p on p.id = o.product_id"
                                   " where p.category < 40",
    "never ordered": "select count(*) from products p where not exists (select 1 from orders o"
                     " where o.product_id = p.id)",
    "rollup": "select state, month(day) m, sum(total) from orders group by state, m with rollup",
}


def load(port):
    r = random.Random(1)
    rows = {
        "users": [(i, f"u{i}@example.org", f"city{r.randrange(50)}") for i in range(1, USERS + 1)],
        "products": [(i, f"product {i}", r.randrange(50), 0) for i in range(1, PRODUCTS + 1)],
        "orders": [(i, r.randint(1, USERS), r.randint(1, PRODUCTS), r.randrange(5), r.randrange(1000),
                    f"2026-{r.randint(1, 12)}-{r.randint(1, 28)}") for i in range(1, ORDERS + 1)],
    }
    cursor = cluster.recreate(port, "everyday")
    for name, (columns, rule) in TABLES.items():
        cursor.execute(f"create table {name} ({columns})" + f" shard by {rule}" * (port == PROXY))
        cursor.executemany(f"insert into {name} values ({', '.join(['%s'] * len(rows[name][0]))})", rows[name])
        cursor.execute(f"analyze table {name}")
    return cursor


def timed(cursor, text):
    start = time.perf_counter()
    result = cursor.execute(text), cursor.fetchall()
    return (time.perf_counter() - start) * 1000, result


def median_ms(template, repetitions, r, proxy, plain):
    times = []
    for _ in range(repetitions):
        p, p1, p2 = r.sample(range(1, PRODUCTS + 1), 3)
        text = template.format(u=r.randint(1, USERS), o=r.randint(100, ORDERS), p=p, p1=p1, p2=p2)
        (ours, result), (theirs, expected) = timed(proxy, text), timed(plain, text)
        if result != expected:
            sys.exit(f"different results: {text}")
        times.append((ours, theirs))
    return [statistics.median(side) for side in zip(*times)]


def measure(kind, statements, repetitions, proxy, plain):
    r = random.Random(2)
    ratios = {}
    for name, template in statements.items():
        median_ms(template, 1, r, proxy, plain)  # warms the caches
        ours, theirs = zip(*(median_ms(template, repetitions, r, proxy, plain) for _ in range(OPTIONS.rounds)))
        rounds.compare(name, ours, theirs, " ms")
        ratios[name] = rounds.ratios(ours, theirs)
    slowest = max(ratios, key=lambda name: statistics.median(ratios[name]))
    rounds.report(f"{kind}: geometric mean", map(statistics.geometric_mean, zip(*ratios.values())), "x")
    rounds.report(f"{kind}: the slowest, {slowest}", ratios[slowest], "x")


def main():
    proxy, plain = load(PROXY), load(PLAIN)
    measure("short statements", SHORT, OPTIONS.repetitions, proxy, plain)
    measure("reports", REPORTS, 1, proxy, plain)


main()
