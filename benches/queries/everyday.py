#!/usr/bin/env python3
"""Cost of everyday statements that cross shards, beside one server that holds all rows.

    everyday.py PROXY_PORT PLAIN_PORT [ORDERS]

The proxy is a quickstart (root, no password), the plain server has a user sb with password sb. Both get the
same shop in database `everyday`. For each statement it prints the median time on both sides (one client, taken in
turn), their ratio, and how many statements the shards ran for it. Results are compared. Needs pymysql.
Under production_shape.sh, both sides take root with PASSWORD.
"""
import os
import random
import statistics
import sys
import time

import pymysql

PROXY, PLAIN = int(sys.argv[1]), int(sys.argv[2])
PASSWORD = os.environ.get("PASSWORD", "")
PLAIN_LOGIN = ("root", PASSWORD) if PASSWORD else ("sb", "sb")
ORDERS = int(sys.argv[3]) if len(sys.argv) > 3 else 200_000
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
    "IN subquery": "select id, name from products where id in (select product_id from orders where user_id = {u}) order by id",
    "EXISTS": "select id from products p where id = {p} and exists (select 1 from orders o where o.product_id = p.id)",
    "count of a derived table": "select count(*) from (select id, total from orders where product_id = {p}) t",
    "update with a join": "update products p join orders o on o.product_id = p.id set p.stock = p.stock + 1 where o.user_id = {u}",
}
REPORTS = {
    "group by day": "select day, count(*), sum(total) from orders group by day order by day",
    "join on the key, grouped": "select u.city, sum(o.total) from orders o join users u on u.id = o.user_id group by u.city order by 1",
    "join off the key, grouped": "select p.category, sum(o.total) from orders o join products p on p.id = o.product_id"
                                 " group by p.category order by 1",
    "ratio over a join on the key": "select u.city, sum(o.total) / count(*) from orders o join users u on u.id = o.user_id"
                                    " group by u.city order by 1",
    "count for a pager": "select count(*) from (select o.id, u.email from orders o join users u on u.id = o.user_id where o.state < 4) t",
    "count of a join off the key": "select count(*) from orders o left join products p on p.id = o.product_id where p.category < 40",
    "never ordered": "select count(*) from products p where not exists (select 1 from orders o where o.product_id = p.id)",
    "rollup": "select state, month(day) m, sum(total) from orders group by state, m with rollup",
}


def connect(port, user="root", password=""):
    return pymysql.connect(host="127.0.0.1", port=port, user=user, password=password, autocommit=True, ssl_disabled=True).cursor()


def load(cursor, sharded):
    r = random.Random(1)
    rows = {
        "users": [(i, f"u{i}@example.org", f"city{r.randrange(50)}") for i in range(1, USERS + 1)],
        "products": [(i, f"product {i}", r.randrange(50), 0) for i in range(1, PRODUCTS + 1)],
        "orders": [(i, r.randint(1, USERS), r.randint(1, PRODUCTS), r.randrange(5), r.randrange(1000),
                    f"2026-{r.randint(1, 12)}-{r.randint(1, 28)}") for i in range(1, ORDERS + 1)],
    }
    for text in ("drop database if exists everyday", "create database everyday character set utf8mb4", "use everyday"):
        cursor.execute(text)
    for name, (columns, rule) in TABLES.items():
        cursor.execute(f"create table {name} ({columns})" + (f" shard by {rule}" if sharded else ""))
        cursor.executemany(f"insert into {name} values ({', '.join(['%s'] * len(rows[name][0]))})", rows[name])
        cursor.execute(f"analyze table {name}")


def questions(shards):
    return sum(s.execute("show global status like 'Questions'") and int(s.fetchone()[1]) for s in shards)


def timed(cursor, text):
    start = time.perf_counter()
    answer = cursor.execute(text), cursor.fetchall()
    return time.perf_counter() - start, answer


def measure(name, template, rounds, proxy, plain, shards):
    r, ours, theirs, before = random.Random(2), [], [], questions(shards)
    for _ in range(rounds):
        p, p1, p2 = r.sample(range(1, PRODUCTS + 1), 3)
        text = template.format(u=r.randint(1, USERS), o=r.randint(100, ORDERS), p=p, p1=p1, p2=p2)
        (a, answer), (b, expected) = timed(proxy, text), timed(plain, text)
        if answer != expected:
            sys.exit(f"different results: {text}")
        ours.append(a)
        theirs.append(b)
    sent = (questions(shards) - before - len(shards)) / rounds
    a, b = statistics.median(ours) * 1000, statistics.median(theirs) * 1000
    print(f"{name:32} {b:9.2f} {a:9.2f} {a / b:7.1f}x {sent:8.1f}", flush=True)
    return a / b


proxy, plain = connect(PROXY, "root", PASSWORD), connect(PLAIN, *PLAIN_LOGIN)
proxy.execute("show shards")
shards = [connect(int(row[2])) for row in proxy.fetchall()]
load(proxy, True)
load(plain, False)
print(f"{'statement':32} {'plain ms':>9} {'proxy ms':>9} {'ratio':>8} {'on shards':>8}")
short = [measure(*s, 100, proxy, plain, shards) for s in SHORT.items()]
reports = [measure(*s, 3, proxy, plain, shards) for s in REPORTS.items()]
mean = statistics.geometric_mean
print(f"short: mean {mean(short):.2f} worst {max(short):.2f} reports: mean {mean(reports):.2f} worst {max(reports):.2f}")
