"""Consumers take their snapshots under load, and follow through faults and changes."""
from collections import Counter

from large_cluster import query, report, wait_for
from stream.bank import Auditor, Writer, await_progress
from stream.debezium import Debezium
from stream.replica import assert_same_rows, databases


def other_proxy(proxy):
    return "p1" if proxy == "p0" else "p0"


def kill_producer(cluster):
    """The replica loses its proxy too, and continues on the other."""
    victim = cluster.producer()
    cluster.replica.follow(victim)
    cluster.replica.catch_up()
    cluster.kill(victim)
    cluster.replica.follow(other_proxy(victim))
    cluster.replica.catch_up()
    cluster.start_proxy(victim)


def fail_over(cluster):
    """Kills the primary of s0, which also stores the stream, and then that of s1."""
    for shard in cluster.shards:
        victim = cluster.primary(shard)
        cluster.kill(victim)
        wait_for(f"a new primary of {shard}", lambda: cluster.primary(shard) != victim)
        cluster.start_server(victim)
        cluster.replica.catch_up()


def finish_resharding(cluster):
    for job in cluster.json("reshard", "status"):
        cluster.shardctl("reshard", "finish", str(job["job"]), "--yes")


def alter(cluster):
    """A row on the wrong side of either statement would stop the replica."""
    with cluster.client("p1") as client:
        query(client, "ALTER TABLE accounts ADD COLUMN note VARCHAR(20) AFTER id")
        query(client, "UPDATE accounts SET note = 'altered' WHERE id = 1")
        cluster.shardctl("settings", "set", "online_ddl_rows_min", "1")
        query(client, "ALTER TABLE accounts MODIFY balance BIGINT NOT NULL")
        cluster.shardctl("settings", "set", "online_ddl_rows_min", "10000")
    finish_resharding(cluster)


def reshard(cluster):
    shard = cluster.add_shard()
    # A debug build on a busy machine needs many attempts to cut over within the default second.
    cluster.shardctl("reshard", "start", "--spread", "--auto", "--pause-ms-max=5000", "--yes")
    finish_resharding(cluster)
    with cluster.server(shard) as server:
        assert query(server, "SELECT id FROM bank.accounts"), f"{shard} has no accounts"


STEPS = {"producer": kill_producer, "failover": fail_over, "alter": alter, "reshard": reshard}


def report_clients(loops):
    report(f"completed: {dict(sum((loop.done for loop in loops), Counter()))}")
    messages = {code: message for loop in loops for code, message in loop.messages.items()}
    for code, count in sum((loop.errors for loop in loops), Counter()).items():
        report(f"{count} times error {code}, such as: {messages[code]}")


def check_replica(cluster, writers):
    cluster.replica.compare("bank")
    with cluster.client() as client, cluster.replica.connect("bank") as server:
        assert databases(server) == databases(client)
        checksums = "CHECKSUM TABLE accounts, transfers, cards, rates"
        assert_same_rows(checksums, query(client, checksums), query(server, checksums))
        applied = {number for (number,) in query(server, "SELECT id FROM transfers")}
    lost = {number for writer in writers for number in writer.acknowledged} - applied
    assert not lost, f"lost transfers: {lost}"
    report(f"the replica has the cluster's rows and checksums, with {len(applied)} transfers")


def follow_under_load(cluster, steps):
    writers = [Writer(cluster, proxy) for proxy in cluster.proxies * 2]
    auditor = Auditor(cluster)
    loops = [*writers, auditor]
    debezium = cluster.options.debezium and Debezium(cluster)
    for writer in writers:
        writer.start()
    try:
        await_progress(writers)
        report("the writers are running")
        cluster.shardctl("stream", "enable", "--yes")
        report("the stream is on")
        cluster.replica.seed()
        auditor.start()
        cluster.replica.catch_up()
        report("the replica is seeded")
        if debezium:
            first_proxy = other_proxy(cluster.producer())
            debezium.start(first_proxy)
            report("Debezium has taken its snapshot")
        for step in steps:
            STEPS[step](cluster)
            await_progress(loops)
            cluster.replica.catch_up()
            report(f"{step}: the replica has followed")
        if debezium:
            debezium.stop()
            debezium.start(other_proxy(first_proxy))
            report("Debezium has resumed on the other proxy")
    finally:
        for loop in loops:
            loop.stop()
        report_clients(loops)
    assert not auditor.wrong, f"{len(auditor.wrong)} wrong totals on the replica: {auditor.wrong[:5]}"
    check_replica(cluster, writers)
    if debezium:
        debezium.compare()
        debezium.stop()
