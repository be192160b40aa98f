#!/usr/bin/env python3
"""Time of each step of a bank's end-of-day batch, relative to one server. Results are compared.

Each round loads --accounts accounts with six entries each. The default of --gather-rows-max is so low that joins and
groups are repartitioned, as they would be with millions of accounts.
"""
import collections
import pathlib
import sys
import tempfile
import time

from common import cluster, rounds
from common.cluster import PLAIN, PROXY

STEP_TIMEOUT_S = 600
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
    "trial_balance": "select a.branch, sum(e.amount) from account a join entry e on e.account_id = a.id"
                     " group by 1 order by 1",
    "by_peer_branch": "select a.branch, sum(e.amount) from entry e join account a on a.id = e.peer_id"
                      " group by 1 order by 1",
    "orphans": "select count(*) from entry e left join account a on a.id = e.peer_id where a.id is null",
    "duplicate_refs": "select count(*) from (select ref from entry group by ref having count(*) > 1) d",
    "rollup": "select day, count(*), sum(amount) from entry group by day with rollup",
    "largest_per_day": "select day, ref from (select day, ref,"
                       " row_number() over (partition by day order by amount desc, ref) n"
                       " from entry) r where n = 1 order by day",
    "accrue": "update account set balance = balance + 0.01",
    "post_interest": "insert into entry (account_id, peer_id, day, amount)"
                     " select id, id, '2026-02-01', 0.01 from account",
    "summarize": "insert into inflow select peer_id, sum(amount) from entry group by peer_id",
    "apply_summary": "update account a join (select peer_id, sum(amount) s from entry where day < '2026-01-06'"
                     " group by 1) e on e.peer_id = a.id set a.received = e.s",
    "archive": "insert into entry_archive select * from entry where day < '2026-01-04'",
    "purge": "delete from entry where day < '2026-01-04'",
    "unique_iban": "alter table account add unique (iban)",
}
CHECKSUMS = [f"select sum(crc32(concat_ws(',', {columns}))) from {table}" for table, columns in (
    ("account", "id, iban, balance, received"),
    ("entry", "account_id, peer_id, day, amount, ref"),
    ("entry_archive", "account_id, peer_id, day, amount, ref"),
    ("inflow", "account_id, total"))]


def write_files(directory, accounts):
    with open(f"{directory}/account", "w") as file:
        file.writelines(f"{i}\t{i % 200}\tXX{i * 7919:020}\t1000\n" for i in range(1, accounts + 1))
    with open(f"{directory}/entry", "w") as file:
        for i in range(6 * accounts):
            peer = i * 7919 % accounts + 1
            file.write(f"{i // 6 + 1}\t{peer}\t2026-01-{i % 29 + 1:02}\t{i % 9973 / 100}\tR{i:023}\n")


def create_tables(port):
    cluster.connect(port).execute("set global local_infile = 1")
    cursor = cluster.recreate(port, "batch", local_infile=True, read_timeout=STEP_TIMEOUT_S)
    for table, key in TABLES.items():
        cursor.execute(f"create table {table}" + f" shard by hash ({key})" * (port == PROXY))
    return cursor


def timed(cursor, text):
    start = time.perf_counter()
    result = cursor.execute(text), cursor.fetchall()
    return time.perf_counter() - start, result


def run_both(text, proxy, plain):
    (theirs, expected), (ours, result) = timed(plain, text), timed(proxy, text)
    if result != expected:
        sys.exit(f"different results: {text}")
    return ours, theirs


def main():
    options = rounds.options(__doc__, accounts=50_000, gather_rows_max=20_000)
    cluster.change_setting("pool.gather_rows_max", options.gather_rows_max)
    pid = cluster.pid_on(PROXY)
    times = collections.defaultdict(list)
    peaks = []
    with tempfile.TemporaryDirectory() as directory:
        write_files(directory, options.accounts)
        for _ in range(options.rounds):
            proxy, plain = create_tables(PROXY), create_tables(PLAIN)
            pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
            for step, text in STEPS.items():
                times[step].append(run_both(text.format(dir=directory), proxy, plain))
            peaks.append(cluster.memory_kib(pid, "VmHWM") / 1024)
            for text in CHECKSUMS:
                run_both(text, proxy, plain)
    for step, pairs in times.items():
        rounds.compare(f"{step}: time relative to one server", *zip(*pairs), " s")
    rounds.report("peak memory of the proxy", peaks, " MiB", 0)


main()
