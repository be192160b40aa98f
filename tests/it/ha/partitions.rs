//! Partition changes under load, with several proxies, and when a proxy or a primary dies midway.

use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::configured::servers_of;
use crate::harness::signal::signal;
use crate::harness::wait::{eventually, until_row_lock_waits};
use crate::operation::peers::MultiProxy;
use crate::operation::shardctl::{ctl_at, ctl_ok, json};
use crate::schema_change::partitions::partitions;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

const SETUP: [&str; 4] = [
    "CREATE DATABASE d",
    "USE d",
    "CREATE TABLE t (k INT, id INT, PRIMARY KEY (k, id)) SHARD BY RANGE (k) \
     (PARTITION old1 VALUES LESS THAN (-1) ON s1, PARTITION old2 VALUES LESS THAN (0) ON s2, \
     PARTITION p0 VALUES LESS THAN (1) ON s1, PARTITION p1 VALUES LESS THAN (2) ON s2)",
    "INSERT INTO t VALUES (-2, 0), (-1, 0)",
];

fn add(key: u32) -> String {
    let bound = key + 1;
    let shard = key % 2 + 1;
    format!(
        "ALTER TABLE d.t ADD PARTITION (PARTITION p{key} VALUES LESS THAN ({bound}) ON s{shard})"
    )
}

async fn until_no_job(cluster: &Cluster) {
    eventually("all jobs have ended", async || {
        let jobs = json(cluster, &["job", "list"]);
        jobs.as_array()
            .unwrap()
            .iter()
            .all(|job| !job["ended_at_ms"].is_null())
    })
    .await;
}

fn fence(cluster: &Cluster, name: &str) {
    let proxies = json(cluster, &["proxy", "list"]);
    let proxy = proxies
        .as_array()
        .unwrap()
        .iter()
        .find(|p| p["name"] == name);
    // The proxy may have been deregistered already.
    if let Some(id) = proxy.map(|p| p["incarnation"].to_string()) {
        ctl_at(cluster.admin, &["proxy", "fence", &id, "--yes"]);
    }
}

/// Changes partitions through `dba`, while `app` writes to the newest two in distributed transactions and
/// `reader` checks that it sees each acknowledged row once.
pub async fn changes_under_load(dba: &mut Conn, mut app: Conn, mut reader: Conn) {
    run(dba, &SETUP).await;
    let newest = Arc::new(AtomicU32::new(1));
    let acknowledged = Arc::new(AtomicU32::new(0));
    let stops = Arc::new(AtomicBool::new(false));
    let shared = (newest.clone(), acknowledged.clone(), stops.clone());
    let writer = tokio::spawn(async move {
        let (newest, acknowledged, stops) = shared;
        while !stops.load(SeqCst) {
            let key = newest.load(SeqCst);
            let id = acknowledged.load(SeqCst) + 1;
            let [a, b] = [key - 1, key].map(|key| format!("INSERT INTO d.t VALUES ({key}, {id})"));
            run(&mut app, &["BEGIN", &a, &b, "COMMIT"]).await;
            acknowledged.store(id, SeqCst);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    let shared = (acknowledged.clone(), stops.clone());
    let checker = tokio::spawn(async move {
        let (acknowledged, stops) = shared;
        loop {
            let is_last = stops.load(SeqCst);
            let count = acknowledged.load(SeqCst);
            let sql = format!("SELECT id FROM d.t WHERE id BETWEEN 1 AND {count} ORDER BY id");
            let ids: Vec<u32> = reader.query(sql).await.unwrap();
            assert_eq!(ids, Vec::from_iter((1..=count).flat_map(|id| [id, id])));
            if is_last {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    for key in 2..8 {
        run(dba, &[&add(key)]).await;
        newest.store(key, SeqCst);
        if key == 4 {
            run(dba, &["ALTER TABLE t TRUNCATE PARTITION old1"]).await;
        }
        let before = acknowledged.load(SeqCst);
        let has_written = async || acknowledged.load(SeqCst) > before + 2 || writer.is_finished();
        eventually("the new partition is written", has_written).await;
    }
    stops.store(true, SeqCst);
    writer.await.unwrap();
    checker.await.unwrap();
}

/// Locks the row of `old2` on its primary, so that [`DROP`] stops between the two shards.
pub const BLOCK: [&str; 2] = [
    "BEGIN",
    "SELECT * FROM d.t WHERE k = -1 AND id = 0 FOR UPDATE",
];
pub const DROP: &str = "ALTER TABLE d.t DROP PARTITION old1, old2";

async fn block_second_shard(cluster: &Cluster) -> Conn {
    let mut blocker = connect(servers_of(cluster, 2)[1].port).await;
    run(&mut blocker, &BLOCK).await;
    blocker
}

async fn assert_dropped(cluster: &Cluster) {
    until_no_job(cluster).await;
    let mut c = connect(cluster.port).await;
    assert_eq!(partitions(&mut c, "d.t").await[0], "p0@s1");
    eventually("the fence is lifted", async || {
        c.query_drop("REPLACE INTO d.t VALUES (-1, -1)")
            .await
            .is_ok()
    })
    .await;
    let rows: Vec<(i32, i32)> = c
        .query("SELECT k, id FROM d.t WHERE id <= 0")
        .await
        .unwrap();
    assert_eq!(rows, [(-1, -1)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_replicas_partitions_change_under_load_and_despite_a_failover() {
    let cluster = Cluster::start("ha-partitions", 2, &["--replicas", "1"]);
    let mut dba = connect(cluster.port).await;
    changes_under_load(
        &mut dba,
        connect(cluster.port).await,
        connect(cluster.port).await,
    )
    .await;
    let _blocker = block_second_shard(&cluster).await;
    let dropping = tokio::spawn(async move { dba.query_drop(DROP).await });
    until_row_lock_waits(&cluster, "d", 1).await;
    cluster.kill_shard("s2");
    // A kill between two attempts at the locked row only makes the statement wait for the new primary.
    if let Err(error) = dropping.await.unwrap() {
        let text = error.to_string();
        assert!(text.contains("continues in the background"), "{text}");
    }
    assert_dropped(&cluster).await;
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_several_proxies_partitions_change_once_and_despite_their_death() {
    let proxies = MultiProxy::with_shards("partition-proxies", 2);
    let cluster = &proxies.first;
    let second = proxies.add_with("second", "", true);
    let on = async |port| connect_as(port, "app", "pw").await;
    let mut c = connect(cluster.port).await;
    changes_under_load(&mut c, on(second.port).await, connect(cluster.port).await).await;

    let automatic = ["CREATE TABLE log (d DATE PRIMARY KEY) SHARD BY RANGE (d) \
         (PARTITION p VALUES LESS THAN ('2024-01-01') ON s1) INTERVAL (1 YEAR) PRECREATE 2"];
    run(&mut c, &automatic).await;
    let all = partitions(&mut c, "log").await;
    let (last, _) = all[all.len() - 1].split_once('@').unwrap();
    run(&mut c, &[&format!("ALTER TABLE log DROP PARTITION {last}")]).await;
    eventually("the partition is back", async || {
        partitions(&mut c, "log").await == all
    })
    .await;
    until_no_job(cluster).await;
    assert_eq!(
        ctl_ok(cluster, &["job", "list"])
            .matches("create the partition")
            .count(),
        1
    );

    // A frozen proxy would not read the new partition, so nobody may write it yet.
    let third = proxies.add_with("third", "[peers]\ncatalog_sync_timeout_ms = 120000\n", true);
    let mut adder = on(third.port).await;
    let mut dropper = on(second.port).await;
    signal("-STOP", second.pid());
    tokio::spawn(async move { adder.query_drop(add(8)).await });
    let is_fenced = async || error_of(&mut c, "INSERT INTO t VALUES (8, 1)").await.0 == 1205;
    eventually("the partition is published", is_fenced).await;
    signal("-KILL", third.pid());
    signal("-CONT", second.pid());
    fence(cluster, "third");
    until_no_job(cluster).await;
    run(&mut c, &["INSERT INTO t VALUES (8, 1)"]).await;

    let mut blocker = block_second_shard(cluster).await;
    tokio::spawn(async move { dropper.query_drop(DROP).await });
    until_row_lock_waits(cluster, "d", 1).await;
    signal("-KILL", second.pid());
    run(&mut blocker, &["ROLLBACK"]).await;
    fence(cluster, "second");
    assert_dropped(cluster).await;

    let split = "ALTER TABLE t REORGANIZE PARTITION p0 INTO \
        (PARTITION old VALUES LESS THAN (0) ON s2, PARTITION p0 VALUES LESS THAN (1))";
    run(&mut c, &[split]).await;
    eventually("the resharding job cuts over", async || {
        partitions(&mut c, "t").await[0] == "old@s2"
    })
    .await;
    let moved: Option<i32> = blocker
        .query_first("SELECT id FROM d.t WHERE k = -1")
        .await
        .unwrap();
    assert_eq!(moved, Some(-1));
    let (_, text) = error_of(&mut c, &add(9)).await;
    assert!(text.contains("esharding job"), "{text}");
    proxies.first.stop();
}
