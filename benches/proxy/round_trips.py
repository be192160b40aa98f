#!/usr/bin/env python3
"""Serial network round trips of everyday operations. Needs NETWORK=delayed.

Every connection to a server, from the proxy and from a replica, passes a forwarder. The latency that its delay adds to
an operation, divided by that delay, is the number of serial round trips: a figure that does not depend on the speed
of this machine, and that decides latency on a real network.
"""
import itertools
import statistics
import time

from common import cluster, network, rounds
from common.cluster import PLAIN, PROXY, rows

DELAY_S = 0.04
# The first commits after a pause take more round trips.
WARM_UP_RUNS = 2
# Time for the proxy to finish setting up new tables.
SETTLE_SECONDS = 10
NEW_IDS = itertools.count(10**6, 10**4)
TABLES = {
    "users": ("id bigint primary key, email varchar(60), balance int, unique key (email)", "hash (id)"),
    "products": ("id bigint primary key, name varchar(40), stock int", "hash (id)"),
    "orders": ("id bigint auto_increment primary key, user_id bigint, product_id bigint, state int, total int,"
               " key (user_id), key (product_id)", "hash (user_id)"),
    "city": ("id int primary key, visits int", "reference"),
}
# {a} and {b} are users on different shards, {n} is new each time, {o} is an order of {a}.
OPERATIONS = {
    "select by key": "select * from users where id = {a}",
    "update by key": "update users set balance = balance + 1 where id = {a}",
    "insert, generated id": "insert into orders (user_id, product_id, state, total) values ({a}, 1, 0, 5)",
    "insert, explicit id": "insert into orders values ({n}, {a}, 1, 0, 5)",
    "insert, global index": "insert into users values ({n}, 'u{n}@example.org', 0)",
    "select by global index": "select * from users where email = 'u{a}@example.org'",
    "select by id, not the key": "select * from orders where id = {o}",
    "update by id, not the key": "update orders set state = state + 1 where id = {o}",
    "update of a reference row": "update city set visits = visits + 1 where id = 1",
    "page over all shards": "select * from orders order by id desc limit 20",
    "count over all shards": "select count(*) from orders where product_id = 3",
    "join off the key": "select o.id, p.name from orders o join products p on p.id = o.product_id"
                        " where o.user_id = {b}",
    "IN subquery": "select id from products where id in (select product_id from orders where user_id = {b})",
    "update with a join": "update products p join orders o on o.product_id = p.id set p.stock = p.stock + 1"
                          " where o.user_id = {b}",
    "delete with a limit": "delete from orders where state = 0 and product_id = 7 order by id limit 1",
    "one-shard transaction": "begin; update users set balance = balance - 1 where id = {a};"
                             " update orders set total = total + 1 where user_id = {a}; commit",
    "two-shard transfer": "begin; update users set balance = balance - 1 where id = {a};"
                          " update users set balance = balance + 1 where id = {b}; commit",
    "one-shard writes by key": "begin; update users set balance = balance - 1 where id = {a};"
                               " update orders set total = total + 1 where id = {o} and user_id = {a}; commit",
    "read after a lock": "begin; select * from users where id = {a} for update; select * from users"
                         " where id = {b}; commit",
    "ORM transaction by id": "begin; select * from orders where id = {o} for update;"
                             " update orders set state = state + 1 where id = {o};"
                             " select * from orders where id = {o}; commit",
}


def load(cursor, sharded):
    for name, (columns, rule) in TABLES.items():
        cursor.execute(f"create table {name} ({columns})" + (f" shard by {rule}" if sharded else ""))
    cursor.executemany("insert into users values (%s, %s, 0)", [(i, f"u{i}@example.org") for i in range(1, 201)])
    cursor.executemany("insert into products values (%s, 'x', 0)", [(i,) for i in range(1, 51)])
    cursor.executemany("insert into orders (user_id, product_id, state, total) values (%s, %s, 0, 1)",
                       [(i % 200 + 1, i % 47 + 1) for i in range(2000)])
    cursor.execute("insert into city values (1, 0)")


def latencies(cursor, template, values, count):
    def run():
        for text in template.format(n=next(NEW_IDS), **values).split("; "):
            rows(cursor, text)

    return [rounds.seconds(run) for _ in range(WARM_UP_RUNS + count)][WARM_UP_RUNS:]


def round_trips(*operation):
    network.set_delay(0)
    undelayed = statistics.median(latencies(*operation))
    network.set_delay(DELAY_S)
    return [(delayed - undelayed) / DELAY_S for delayed in latencies(*operation)]


def main():
    options = rounds.options(__doc__, operations=list(OPERATIONS))
    proxy = cluster.recreate(PROXY, "trips")
    load(proxy, True)
    load(cluster.recreate(PLAIN, "trips"), False)
    plain = cluster.connect(PLAIN + network.OFFSET, password=cluster.PASSWORD, database="trips")
    shards = [cluster.connect(primary.port) for primary in cluster.primaries()[:2]]
    a, b = (rows(shard, "select min(id) from trips.users")[0][0] for shard in shards)
    values = {"a": a, "b": b, "o": rows(proxy, f"select min(id) from orders where user_id = {a}")[0][0]}
    time.sleep(SETTLE_SECONDS)
    for name in options.operations:
        for side, cursor in (("cluster", proxy), ("one server", plain)):
            rounds.report(f"{name}: {side}", round_trips(cursor, OPERATIONS[name], values, options.rounds), digits=1)
    network.set_delay(0)


main()
