#!/usr/bin/env python3
"""Migrates, goes back and leaves the cluster under a ledger writer, killing processes during the cutovers.

Fails unless no acknowledged transfer is lost, an event runs on one side, and the exit code of `reshard cutover` and
`rollback` tells which side serves. A job completes by itself, unless its attempt on a live source was aborted.
"""
import argparse
import json
import re
import time
from pathlib import Path

import pymysql

from large_cluster import TIMEOUT_S, query, report, run_on_cluster, wait_for
from migration import Ledger, MySqlCluster, check_bank, guide

ER_NOT_SUPPORTED_YET = 1235
RULES = """
    CREATE SHARDING RULE FOR bank.accounts HASH (id) FOREIGN KEY (customer_id) NOT ENFORCED;
    CREATE SHARDING RULE FOR bank.payments HASH (account_id) WITH accounts;
    CREATE SHARDING RULE FOR bank.countries SINGLE;
    CREATE SHARDING RULE FOR bank.customers SINGLE;
    CREATE SHARDING RULE FOR bank.customer_audit SINGLE;
    CREATE SHARDING RULE FOR bank.journal SINGLE;
"""


def kill(cluster, *names):
    for name in names:
        cluster.processes[name].kill()
    for name in names:
        cluster.processes[name].wait()
    report(f"killed {names}")


def restart(cluster, *names):
    for name in names:
        if name in cluster.proxies:
            cluster.start_proxy(name)
        else:
            cluster.spawn(name, *cluster.processes[name].args)
            cluster.await_login(name).close()


def status(cluster):
    """Returns the job's status, which is empty once the job has ended."""
    jobs = json.loads(cluster.shardctl("reshard", "status", "--output", "json").stdout)
    return jobs[0] if jobs else {}


def await_job(cluster, what, is_reached):
    def check():
        time.sleep(0.5)
        return is_reached(status(cluster))

    wait_for(what, check)


def start_job(cluster, arguments):
    output = cluster.shell(f"shardctl reshard start {arguments}")
    cluster.job = re.search(r"reshard cutover (\d+)", output)[1]
    cluster.sql("db1", "\n".join(re.findall(r"GRANT .* TO .*;", output)))


def advance_until_renamed(cluster, command, name):
    """Starts a cutover or rollback, and returns as soon as a server's tables have lost their names."""
    with cluster.await_login(name) as server:
        cluster.shell(f"shardctl reshard {command} JOB --no-wait")
        deadline = time.monotonic() + TIMEOUT_S
        while query(server, "SHOW TABLES FROM bank LIKE 'accounts'"):
            assert time.monotonic() < deadline, f"{name} still has its tables"
            time.sleep(0.01)


def has_left(client):
    try:
        query(client, "SELECT 1 FROM accounts WHERE id = 1")
    except pymysql.MySQLError as error:
        return error.args[0] == ER_NOT_SUPPORTED_YET
    return False


def check(cluster, ledgers, host):
    check_bank(cluster, ledgers, host)
    sql = "SELECT 1 FROM information_schema.events WHERE event_name = 'purge_journal' AND status = 'ENABLED'"
    running = []
    for name in ("db1", *cluster.servers):
        if cluster.processes[name].poll() is None:
            with cluster.await_login(name) as server:
                running += [name] * len(query(server, sql))
    assert len(running) == 1 and (running == ["db1"]) == (host == "db1"), f"the event runs on {running}"


def await_cutover(cluster):
    """Repeats the command if the fault has aborted the attempt."""
    await_job(cluster, "the outcome", lambda job: job["stage"].endswith("window is open") or is_disarmed(job))
    if is_disarmed(status(cluster)):
        cluster.shell("shardctl reshard cutover JOB")


def is_disarmed(job):
    return job["goal"] == "ready" and job["stage"] == "ready for cutover"


def register(cluster, ledgers):
    cluster.sql("db1", *guide("Before you start"))
    (cluster.directory / "bank.sql").write_text(RULES)
    cluster.shell(*guide("1. Register the server"))
    check(cluster, ledgers, "db1")


def lose_source_in_cutover(cluster, ledgers):
    start_job(cluster, "bank --rules bank.sql")
    advance_until_renamed(cluster, "cutover", "db1")
    kill(cluster, "db1")
    restart(cluster, "db1")
    await_cutover(cluster)
    check(cluster, ledgers, "p1")


def lose_source_before_rollback_is_decided(cluster, ledgers):
    advance_until_renamed(cluster, "rollback", "s0")
    kill(cluster, "db1")
    check(cluster, ledgers, "p1")


def lose_source_and_proxies_after_rollback_is_decided(cluster, ledgers):
    with cluster.login("p0") as client:
        restart(cluster, "db1")
        wait_for("the decision", lambda: has_left(client))
    kill(cluster, "db1", *cluster.proxies)
    restart(cluster, *cluster.proxies)
    await_job(cluster, "a new driver", lambda job: not job or "is decided" in job["last_error"])
    restart(cluster, "db1")
    await_job(cluster, "the rollback", lambda job: not job)
    check(cluster, ledgers, "db1")


def lose_proxies_in_cutover(cluster, ledgers):
    start_job(cluster, "bank --rules bank.sql")
    advance_until_renamed(cluster, "cutover", "db1")
    kill(cluster, *cluster.proxies)
    restart(cluster, *cluster.proxies)
    await_cutover(cluster)
    check(cluster, ledgers, "p0")
    cluster.shell(*guide("6. Finish"))


def lose_primary_while_leaving(cluster, ledgers):
    cluster.sql("db1", "DROP DATABASE bank; DROP USER app, analyst@'127.0.0.%', support, monitor, reporting")
    cluster.sql("db1", "GRANT ALL ON *.* TO shardwright_manager WITH GRANT OPTION")
    cluster.shell("shardctl shard add old db1 --external")
    start_job(cluster, "bank --to-server old")
    advance_until_renamed(cluster, "cutover", "s0")
    kill(cluster, "s0")
    await_cutover(cluster)
    check(cluster, ledgers, "db1")


def return_with_prepared_transaction(cluster, ledgers):
    update = "UPDATE bank.customers SET name = 'prepared' WHERE id = 8"
    cluster.sql("db1", f"XA START 'x'; {update}; XA END 'x'; XA PREPARE 'x'")
    cluster.shell("shardctl reshard rollback JOB", exit_code=1)
    check_bank(cluster, ledgers, "db1")
    cluster.sql("db1", "XA COMMIT 'x'")
    cluster.shell("shardctl reshard rollback JOB")
    await_job(cluster, "the rollback", lambda job: not job)
    check(cluster, ledgers, "p1")
    with cluster.login("p0") as client:
        query(client, "UPDATE customers SET name = 'renamed' WHERE id = 8")
        assert query(client, "SELECT old_name FROM customer_audit ORDER BY id") == (("n8",), ("prepared",))


STEPS = [
    register,
    lose_source_in_cutover,
    lose_source_before_rollback_is_decided,
    lose_source_and_proxies_after_rollback_is_decided,
    lose_proxies_in_cutover,
    lose_primary_while_leaving,
    return_with_prepared_transaction,
]


def run(cluster):
    cluster.start()
    ledgers = [Ledger(cluster, proxy) for proxy in cluster.proxies]
    for ledger in ledgers:
        ledger.start()
    for step in STEPS:
        report(step.__name__)
        step(cluster, ledgers)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bin_dir", type=Path, help="directory with shardwright and shardctl")
    parser.add_argument("mysql_dir", type=Path, help="directory of `tests/servers/mysql.sh get`")
    parser.set_defaults(shards=2, proxies=2)
    run_on_cluster(parser, MySqlCluster, run)


if __name__ == "__main__":
    main()
