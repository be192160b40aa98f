//! `shardctl instance verify` finds rows that differ on a replica, beside writers and without false alarms.

use super::provisioning::{connect_to, instance};
use crate::harness::cluster::{Cluster, connect};
use crate::harness::wait::eventually;
use crate::operation::shardctl::{ctl_ok, json, refused};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const ROWS: u32 = 40_000;
/// The writers change the rows below this id, some of them all the time.
const WRITTEN_BELOW: u32 = 30_000;

async fn fill(cluster: &Cluster) {
    let statements = [
        "CREATE DATABASE v",
        "USE v",
        "CREATE TABLE digit (d INT)",
        "INSERT INTO digit VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9), (9), (9)",
        "CREATE TABLE t (id INT PRIMARY KEY, n INT, f FLOAT, note TEXT)",
        &format!(
            "INSERT IGNORE INTO t SELECT * FROM (SELECT DISTINCT a.d + 10 * b.d + 100 * c.d + 1000 * d.d + \
             10000 * e.d AS id, 0 AS n, 1.5 AS f, 'x' AS note \
             FROM digit a, digit b, digit c, digit d, digit e) AS numbers WHERE id < {ROWS}"
        ),
    ];
    run(&mut connect(cluster.port).await, &statements).await;
}

async fn write_until(port: u16, is_done: Arc<AtomicBool>, ids: u32) {
    let mut client = connect(port).await;
    while !is_done.load(Ordering::Relaxed) {
        let sql = format!(
            "UPDATE v.t SET n = n + 1 WHERE id = {}",
            fastrand::u32(..ids)
        );
        client.query_drop(sql).await.unwrap();
    }
}

async fn change_unlogged(cluster: &Cluster, name: &str, sql: &str) {
    let mut replica = connect_to(cluster, name).await;
    // The failover leader protects the server again within a second.
    let unlogged = format!("SET sql_log_bin = 0 /*!80000 , GLOBAL super_read_only = OFF */; {sql}");
    eventually("the replica is changed", async || {
        replica.query_drop(&unlogged).await.is_ok()
    })
    .await;
}

/// Needs one shard with two replicas.
pub async fn differences_are_found_and_rebuilt(cluster: &Cluster) {
    fill(cluster).await;
    let is_done = Arc::new(AtomicBool::new(false));
    let writers =
        [2, WRITTEN_BELOW].map(|ids| tokio::spawn(write_until(cluster.port, is_done.clone(), ids)));
    let verify = ["instance", "verify", "s1-2"];
    assert!(ctl_ok(cluster, &verify).contains("has the same rows"));
    refused(cluster, &["instance", "verify", "s1-1"], "is the primary");

    // The text of a FLOAT would not show this.
    change_unlogged(
        cluster,
        "s1-2",
        "UPDATE v.t SET f = 1.5000001 WHERE id = 35000",
    )
    .await;
    refused(
        cluster,
        &verify,
        "v.t differ from the primary's, first at or next to the key (35000)",
    );
    refused(
        cluster,
        &["shard", "switchover", "s1", "--to", "s1-2", "--yes"],
        "cannot promote s1-2",
    );
    eventually(
        "the replica is given up, and its rebuild offered",
        async || {
            let replica = instance(cluster, "s1-2");
            let error = replica["error"].as_str().unwrap();
            replica["state"] == "diverged"
                && error.contains("run shardctl instance rebuild s1-2 and take a new")
        },
    )
    .await;

    // The last replica goes on acknowledging. Two equal rows must not cancel each other in a checksum.
    change_unlogged(
        cluster,
        "s1-3",
        "UPDATE v.digit SET d = 8 WHERE d = 9 LIMIT 2",
    )
    .await;
    cluster.set("replica_verify_interval_s", "3600");
    eventually("the schedule finds the difference", async || {
        instance(cluster, "s1-3")["error"]
            .as_str()
            .unwrap()
            .contains("v.digit differ")
    })
    .await;
    is_done.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.unwrap();
    }
    let last = instance(cluster, "s1-3");
    assert!(
        last["acknowledges"] == true && last["state"] == "active",
        "{last}"
    );
    let jobs = json(cluster, &["job", "list"]);
    assert_eq!(jobs[0]["job_type"], "verify", "{jobs}");
    assert_eq!(instance(cluster, "s1-2")["state"], "diverged");

    cluster.set("replica_verify_interval_s", "0");
    change_unlogged(
        cluster,
        "s1-3",
        "UPDATE v.digit SET d = 9 WHERE d = 8 LIMIT 2",
    )
    .await;
    ctl_ok(cluster, &["instance", "verify", "s1-3"]);
    eventually("the replica is trusted again", async || {
        instance(cluster, "s1-3")["error"] == ""
    })
    .await;
    ctl_ok(cluster, &["instance", "rebuild", "s1-2", "--yes"]);
    let keyless = "CREATE TABLE v.keyless AS SELECT id FROM v.t WHERE id < 11000";
    run(&mut connect(cluster.port).await, &[keyless]).await;
    ctl_ok(cluster, &verify);
    change_unlogged(cluster, "s1-2", "DELETE FROM v.keyless LIMIT 1").await;
    refused(cluster, &verify, "v.keyless differ");
    ctl_ok(
        cluster,
        &["instance", "rebuild", "s1-2", "--force", "--yes"],
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_differs_is_found_beside_writers() {
    let cluster = Cluster::start("verification", 1, &["--replicas", "2"]);
    differences_are_found_and_rebuilt(&cluster).await;
    cluster.stop();
}
