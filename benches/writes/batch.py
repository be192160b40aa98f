#!/usr/bin/env python3
"""A bank's end-of-day batch on a cluster, beside one server.

    batch.py PROXY_PORT PLAIN_PORT [ACCOUNTS [STEP...]]

Both take root with the password in PASSWORD. Loads ACCOUNTS accounts (default 1,000,000) with six entries each, and
runs each step on both. Prints seconds, the result or error, the binlog that the primaries wrote, and the proxy's peak
memory. A step is killed after PATIENCE seconds (default 600). Naming steps skips the load. Needs ss and pymysql.
"""
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import threading
import time

import pymysql

PROXY, PLAIN = int(sys.argv[1]), int(sys.argv[2])
ACCOUNTS = int(sys.argv[3]) if len(sys.argv) > 3 else 1_000_000
ONLY = sys.argv[4:]
PASSWORD = os.environ.get("PASSWORD", "")
PATIENCE = int(os.environ.get("PATIENCE", 600))
ENTRY = "account_id bigint not null, peer_id bigint not null, day date not null, amount decimal(14,2), ref char(24)"
TABLES = {
    "account (id bigint primary key, branch int, iban char(22), balance decimal(14,2), received decimal(14,2))": "id",
    f"entry (id bigint auto_increment primary key, {ENTRY}, key (account_id))": "account_id",
    f"entry_archive (id bigint, {ENTRY}, primary key (account_id, id))": "account_id",
    "inflow (account_id bigint primary key, total decimal(14,2))": "account_id",
}
STEPS = {
    "load_accounts": "load data local infile '{dir}/account' into table account (id, branch, iban, balance)",
    "load_entries": "load data local infile '{dir}/entry' into table entry (account_id, peer_id, day, amount, ref)",
    "trial_balance": "select a.branch, sum(e.amount) from account a join entry e on e.account_id = a.id group by 1 order by 1",
    "by_peer_branch": "select a.branch, sum(e.amount) from entry e join account a on a.id = e.peer_id group by 1 order by 1",
    "orphans": "select count(*) from entry e left join account a on a.id = e.peer_id where a.id is null",
    "duplicate_refs": "select count(*) from (select ref from entry group by ref having count(*) > 1) d",
    "rollup": "select day, count(*), sum(amount) from entry group by day with rollup",
    "largest_per_day": "select day, ref from (select day, ref, row_number() over (partition by day order by amount desc, ref) n"
                       " from entry) r where n = 1 order by day",
    "accrue": "update account set balance = balance + 0.01",
    "post_interest": "insert into entry (account_id, peer_id, day, amount) select id, id, '2026-02-01', 0.01 from account",
    "summarize": "insert into inflow select peer_id, sum(amount) from entry group by peer_id",
    "apply_summary": "update account a join (select peer_id, sum(amount) s from entry where day < '2026-01-06' group by 1) e"
                     " on e.peer_id = a.id set a.received = e.s",
    "archive": "insert into entry_archive select * from entry where day < '2026-01-04'",
    "purge": "delete from entry where day < '2026-01-04'",
    "unique_iban": "alter table account add unique (iban)",
    "checksums": " union all ".join(f"select '{table}', sum(crc32(concat_ws(',', {columns}))) from {table}" for table, columns in (
        ("account", "id, iban, balance, received"), ("entry", "account_id, peer_id, day, amount, ref"),
        ("entry_archive", "account_id, peer_id, day, amount, ref"), ("inflow", "account_id, total"))) + " order by 1",
}


def connect(port, database=None, password=PASSWORD):
    return pymysql.connect(host="127.0.0.1", port=port, user="root", password=password, database=database,
                           autocommit=True, ssl_disabled=True, local_infile=True).cursor()


def rows(cursor, text):
    cursor.execute(text)
    return cursor.fetchall()


def binlog_mib(servers):
    return sum(row[1] for server in servers for row in rows(server, "show binary logs")) / 2**20


def run(port, servers, text):
    cursor = connect(port, "batch")
    session = rows(cursor, "select connection_id()")[0][0]
    killer = threading.Timer(PATIENCE, lambda: connect(port).execute(f"kill query {session}"))
    killer.start()
    logged = binlog_mib(servers)
    start = time.time()
    try:
        count = cursor.execute(text)
        result = cursor.fetchall() if cursor.description else count
    except pymysql.MySQLError as error:
        result = error
    killer.cancel()
    return time.time() - start, binlog_mib(servers) - logged, result


def prepare(directory):
    with open(f"{directory}/account", "w") as file:
        file.writelines(f"{i}\t{i % 200}\tXX{i * 7919:020}\t1000\n" for i in range(1, ACCOUNTS + 1))
    with open(f"{directory}/entry", "w") as file:
        file.writelines(f"{i // 6 + 1}\t{i * 7919 % ACCOUNTS + 1}\t2026-01-{i % 29 + 1:02}\t{i % 9973 / 100}\tR{i:023}\n"
                        for i in range(6 * ACCOUNTS))
    for port in (PLAIN, PROXY):
        cursor = connect(port)
        for text in ("set global local_infile = 1", "drop database if exists batch", "create database batch", "use batch"):
            cursor.execute(text)
        for table, key in TABLES.items():
            cursor.execute(f"create table {table}" + f" shard by hash ({key})" * (port == PROXY))


plain = [connect(PLAIN)]
primaries = [connect(int(row[2]), password="") for row in rows(connect(PROXY), "show shards")]
pid = re.search(r"pid=(\d+)", subprocess.check_output(["ss", "-ltnp", f"sport = :{PROXY}"], text=True))[1]
failed, ratios = [], []
with tempfile.TemporaryDirectory() as directory:
    if not ONLY:
        prepare(directory)
    print(f"{'step':16} {'one s':>7} {'cluster s':>9} {'ratio':>6} {'binlog MiB':>13} {'proxy MiB':>9}  result")
    for step in ONLY or STEPS:
        text = STEPS[step].format(dir=directory)
        one_s, one_log, expected = run(PLAIN, plain, text)
        pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
        cluster_s, cluster_log, got = run(PROXY, primaries, text)
        peak = int(re.search(r"VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]) >> 10
        if got == expected:
            ratios.append(cluster_s / one_s)
        else:
            failed.append(step)
        verdict = "same" if got == expected else f"{str(got)[:260]}, not {str(expected)[:40]}"
        print(f"{step:16} {one_s:7.1f} {cluster_s:9.1f} {cluster_s / one_s:6.2f} {one_log:6.0f} {cluster_log:6.0f} {peak:9}  {verdict}", flush=True)
print(f"worst ratio {max(ratios, default=0):.1f}; {len(failed)} steps fail:", *failed)
sys.exit(bool(failed))
