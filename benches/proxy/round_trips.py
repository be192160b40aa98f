#!/usr/bin/env python3
"""Serial network round trips of everyday operations, and the statements that an idle cluster sends.

    round_trips.py BIN_DIR [SHARDS [REPLICAS]]

Starts a quickstart in which every connection to a database server (from the proxy, and from a replica) passes a
forwarder that adds DELAY_MS (default 40) per round trip. The added latency of an operation divided by that delay is
its number of serial round trips: a figure that does not depend on the speed or load of this machine, and that
decides latency on a real network. "one server" is the same SQL sent straight to one primary, semi-sync included.
ONLY is a regular expression that selects operations by name.
Needs cc and pymysql. Ports: BASE (default 27000) to BASE + 899.
"""
import asyncio
import multiprocessing
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time

import pymysql

BIN = sys.argv[1]
SHARDS, REPLICAS = (int(n) for n in (sys.argv[2:] + ["2", "1"][len(sys.argv) - 2:]))
BASE, DELAY = int(os.environ.get("BASE", 27000)), int(os.environ.get("DELAY_MS", 40)) / 1000
FIRST, COUNT, OFFSET = BASE + 100, 200, 500
REDIRECT = f"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netinet/in.h>
int connect(int fd, const struct sockaddr *to, socklen_t size) {{
  int (*real)(int, const struct sockaddr *, socklen_t) = dlsym(RTLD_NEXT, "connect");
  if (to->sa_family != AF_INET) return real(fd, to, size);
  struct sockaddr_in via = *(struct sockaddr_in *)to;
  int port = ntohs(via.sin_port);
  if (port >= {FIRST} && port < {FIRST + COUNT}) via.sin_port = htons(port + {OFFSET});
  return real(fd, (struct sockaddr *)&via, sizeof via);
}}"""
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
    "join off the key": "select o.id, p.name from orders o join products p on p.id = o.product_id where o.user_id = {b}",
    "IN subquery": "select id from products where id in (select product_id from orders where user_id = {b})",
    "update with a join": "update products p join orders o on o.product_id = p.id set p.stock = p.stock + 1 where o.user_id = {b}",
    "delete with a limit": "delete from orders where state = 0 and product_id = 7 order by id limit 1",
    "one-shard transaction": "begin; update users set balance = balance - 1 where id = {a};"
                             " update orders set total = total + 1 where user_id = {a}; commit",
    "two-shard transfer": "begin; update users set balance = balance - 1 where id = {a};"
                          " update users set balance = balance + 1 where id = {b}; commit",
    "one-shard writes by key": "begin; update users set balance = balance - 1 where id = {a};"
                               " update orders set total = total + 1 where id = {o} and user_id = {a}; commit",
    "read after a lock": "begin; select * from users where id = {a} for update; select * from users where id = {b}; commit",
    "ORM transaction by id": "begin; select * from orders where id = {o} for update; update orders set state = state + 1 where id = {o};"
                             " select * from orders where id = {o}; commit",
}


def forward(delay):
    async def pipe(reader, writer):
        loop, queue = asyncio.get_running_loop(), asyncio.Queue()

        async def send():
            while (item := await queue.get())[1]:
                await asyncio.sleep(max(0, item[0] - loop.time()))
                writer.write(item[1])
            writer.close()

        sender, data = asyncio.create_task(send()), True
        while data:
            try:
                data = await reader.read(1 << 16)
            except OSError:
                data = b""
            queue.put_nowait((loop.time() + delay.value / 2, data))
        await sender

    async def accept(reader, writer):
        try:
            upstream = await asyncio.open_connection("127.0.0.1", writer.get_extra_info("sockname")[1] - OFFSET)
        except OSError:
            return writer.close()
        await asyncio.gather(pipe(reader, upstream[1]), pipe(upstream[0], writer))

    async def serve():
        for port in range(FIRST, FIRST + COUNT):
            await asyncio.start_server(accept, "127.0.0.1", port + OFFSET)
        await asyncio.Event().wait()

    asyncio.run(serve())


def connect(port):
    return pymysql.connect(host="127.0.0.1", port=port, user="root", autocommit=True, ssl_disabled=True).cursor()


def rows(cursor, text):
    cursor.execute(text)
    return cursor.fetchall()


def load(cursor, database, sharded):
    cursor.execute(f"create database {database}")
    cursor.execute(f"use {database}")
    for name, (columns, rule) in TABLES.items():
        cursor.execute(f"create table {name} ({columns})" + (f" shard by {rule}" if sharded else ""))
    cursor.executemany("insert into users values (%s, %s, 0)", [(i, f"u{i}@example.org") for i in range(1, 201)])
    cursor.executemany("insert into products values (%s, 'x', 0)", [(i,) for i in range(1, 51)])
    cursor.executemany("insert into orders (user_id, product_id, state, total) values (%s, %s, 0, 1)",
                       [(i % 200 + 1, i % 47 + 1) for i in range(2000)])
    cursor.execute("insert into city values (1, 0)")


def latency(cursor, template, values, ids):
    times = []
    for _ in range(7):
        start = time.perf_counter()
        for text in template.format(n=next(ids), **values).split("; "):
            rows(cursor, text)
        times.append(time.perf_counter() - start)
    return statistics.median(times[2:])


def measure(delay):
    proxy = connect(BASE)
    ports = [int(row[2]) for row in rows(proxy, "show shards")]
    shards, plain = [connect(port) for port in ports], connect(ports[0] + OFFSET)
    load(proxy, "trips", True)
    load(plain, "trips_plain", False)
    a, b = (rows(shard, "select min(id) from trips.users")[0][0] for shard in shards[:2])
    values = {"a": a, "b": b, "o": rows(proxy, f"select min(id) from orders where user_id = {a}")[0][0]}
    ids = iter(range(10**6, 10**9, 10**4))

    def questions():
        return sum(int(rows(shard, "show global status like 'Questions'")[0][1]) for shard in shards)

    time.sleep(10)
    before = questions()
    time.sleep(10)
    idle = (questions() - before - SHARDS) / 10
    print(f"{SHARDS} shards, {REPLICAS} replicas each; idle: {idle / SHARDS:.1f} statements per second and primary")
    print(f"{'operation':28} {'one server':>10} {'cluster':>8} {'statements':>11}")
    ratios = []
    for name, template in OPERATIONS.items():
        if not re.search(os.environ.get("ONLY", ""), name):
            continue
        delay.value = 0
        before, start = questions(), time.time()
        fast = latency(proxy, template, values, ids)
        sent = (questions() - before - SHARDS - idle * (time.time() - start)) / 7
        fast_plain = latency(plain, template, values, ids)
        delay.value = DELAY
        ours = (latency(proxy, template, values, ids) - fast) / DELAY
        theirs = (latency(plain, template, values, ids) - fast_plain) / DELAY
        ratios.append(ours / theirs)
        print(f"{name:28} {theirs:10.1f} {ours:8.1f} {sent:11.0f}", flush=True)
    print(f"round trips relative to one server: mean {statistics.geometric_mean(ratios):.2f} worst {max(ratios):.2f}")


def main():
    delay = multiprocessing.Value("d", 0, lock=False)
    multiprocessing.Process(target=forward, args=(delay,), daemon=True).start()
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", f"{directory}/redirect.so"], input=REDIRECT, text=True, check=True)
        quickstart = [f"{BIN}/shardwright", "quickstart", "--dir", f"{directory}/q"]
        options = (f"--detach --no-demo --shards {SHARDS} --replicas {REPLICAS} --workers 1 --mysql-port {BASE}"
                   f" --admin-port {BASE + 1} --server-ports-from {FIRST}")
        try:
            subprocess.run(quickstart + options.split(), env=os.environ | {"LD_PRELOAD": f"{directory}/redirect.so"},
                           stdout=subprocess.DEVNULL, check=True)
            measure(delay)
        finally:
            delay.value = 0
            subprocess.run(quickstart + ["--stop"], stdout=subprocess.DEVNULL)


main()
