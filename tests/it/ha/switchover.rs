//! A planned switchover buffers statements, so that clients see no error.

use crate::distributed_txn::atomic::testbed::keys;
use crate::harness::cluster::{Cluster, connect};
use crate::harness::wait::eventually;
use crate::operation::shardctl::{ctl_ok, json, refused};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Returns the name of a shard's primary.
pub fn primary_of(cluster: &Cluster, shard: &str) -> String {
    let instances = json(cluster, &["instance", "list", shard]);
    let mut instances = instances.as_array().unwrap().iter();
    let primary = instances.find(|i| i["role"] == "primary").unwrap();
    primary["name"].as_str().unwrap().to_string()
}

/// Leaves a grant on a missing routine on the replica only: it grants a definer privileges on a new routine
/// by itself, and DROP DATABASE does not revoke them.
const DROPPED_ROUTINE: [&str; 3] = [
    "CREATE DATABASE dropped",
    "CREATE PROCEDURE dropped.p() SELECT 1",
    "DROP DATABASE dropped",
];

/// Repeats statements, in which `#` is a new number, until `stop`. Returns the slowest round.
async fn client(port: u16, sql: String, rounds: Arc<AtomicU64>, stop: Arc<AtomicBool>) -> Duration {
    let mut c = connect(port).await;
    let mut slowest = Duration::ZERO;
    run(&mut c, &["USE bank"]).await;
    while !stop.load(Ordering::Relaxed) {
        let n = rounds.fetch_add(1, Ordering::Relaxed);
        let began = Instant::now();
        run(
            &mut c,
            &Vec::from_iter(sql.replace('#', &n.to_string()).split("; ")),
        )
        .await;
        slowest = slowest.max(began.elapsed());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    slowest
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_see_no_error_and_a_long_transaction_stops_it() {
    let cluster = Cluster::start("switchover", 2, &["--replicas", "1"]);
    let mut c = connect(cluster.port).await;
    let table = "CREATE TABLE moves (k INT, tx BIGINT, PRIMARY KEY (k, tx)) SHARD BY HASH (k)";
    let routine = "CREATE PROCEDURE p() SELECT 1";
    run(
        &mut c,
        &["CREATE DATABASE bank", "USE bank", table, routine],
    )
    .await;
    run(&mut c, &DROPPED_ROUTINE).await;
    let [a, b] = keys(&mut c).await;
    let rounds = Arc::new(AtomicU64::new(1));
    let stop = Arc::new(AtomicBool::new(false));
    let clients = [
        format!("INSERT INTO moves VALUES ({a}, #)"),
        format!("SELECT * FROM moves WHERE k = {a} AND tx = #"),
        format!("INSERT INTO moves VALUES ({a}, #), ({b}, #)"),
        "SELECT COUNT(*) FROM moves; SELECT * FROM moves x JOIN moves y USING (tx) WHERE x.tx = #"
            .to_string(),
        format!(
            "BEGIN; INSERT INTO moves VALUES ({b}, #); INSERT INTO moves VALUES ({a}, #); COMMIT"
        ),
    ]
    .map(|sql| tokio::spawn(client(cluster.port, sql, rounds.clone(), stop.clone())));
    for expected in ["s1-2", "s1-1", "s1-2"] {
        let enough = rounds.load(Ordering::Relaxed) + 50;
        eventually("the clients work", async || {
            rounds.load(Ordering::Relaxed) > enough
        })
        .await;
        ctl_ok(&cluster, &["shard", "switchover", "s1", "--yes"]);
        assert_eq!(primary_of(&cluster, "s1"), expected);
        // This updates the routine's definer, which must not stop the former primary's replication.
        run(&mut c, &["CREATE USER passing", "DROP USER passing"]).await;
    }
    stop.store(true, Ordering::Relaxed);
    for client in clients {
        println!("slowest round: {:.1?}", client.await.unwrap());
    }

    ctl_ok(
        &cluster,
        &["settings", "set", "switchover_drain_ms", "2000"],
    );
    run(
        &mut c,
        &["BEGIN", &format!("INSERT INTO moves VALUES ({a}, 0)")],
    )
    .await;
    let session = format!("session {}", c.id());
    refused(&cluster, &["shard", "switchover", "s1", "--yes"], &session);
    run(
        &mut c,
        &["COMMIT", "BEGIN", "DELETE FROM moves WHERE tx = 0"],
    )
    .await;
    refused(&cluster, &["shard", "failover", "s1", "--yes"], "responds");
    ctl_ok(&cluster, &["shard", "switchover", "s1", "--force", "--yes"]);
    c.query_drop("COMMIT").await.unwrap_err();
    let mut c = connect(cluster.port).await;
    let kept = c
        .query_first("SELECT COUNT(*) FROM bank.moves WHERE tx = 0")
        .await;
    assert_eq!(kept.unwrap(), Some(1));
    cluster.stop();
}
