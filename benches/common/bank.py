"""The tables of bank.lua, and its cases as sysbench arguments."""
import pathlib

from . import cluster

ACCOUNTS = 20_000
CLIENTS_PER_PRIMARY = 16


def load(port):
    is_sharded = port == cluster.PROXY
    cursor = cluster.recreate(port, "bank")
    cursor.execute("create table account (id bigint primary key, balance bigint, name varchar(60))"
                   + " shard by hash (id)" * is_sharded)
    cursor.execute("create table entry (id bigint auto_increment primary key, account_id bigint, amount int,"
                   " note varchar(60), key (account_id))" + " shard by hash (account_id)" * is_sharded)
    cursor.executemany("insert into account values (%s, %s, %s)", [(i, 0, "name") for i in range(1, ACCOUNTS + 1)])


def workload(case):
    return [pathlib.Path(__file__).with_name("bank.lua"), "--mysql-db=bank", f"--case={case}"]


def clients(primaries):
    return f"--threads={CLIENTS_PER_PRIMARY * len(primaries)}"
