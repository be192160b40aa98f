//! In mode `compensating`, transactions go on across a cutover although it drops the undo triggers.

use super::{run, start};
use crate::harness::cluster::{Cluster, connect};
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_ok;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// Reads and then writes a row on each shard, so it would block the creation of the triggers that it needs.
const TRANSFER: [&str; 6] = [
    "BEGIN",
    "SELECT v FROM u.t WHERE id = 1",
    "SELECT v FROM u.t WHERE id = 2",
    "UPDATE u.t SET v = v - 1 WHERE id = 1",
    "UPDATE u.t SET v = v + 1 WHERE id = 2",
    "COMMIT",
];

fn rule(first: &str, second: &str) -> String {
    format!("LIST (id) (PARTITION a VALUES IN (1) ON {first}, PARTITION b DEFAULT ON {second})")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cutover_fails_no_compensating_transaction() {
    let cluster = Cluster::start("reshard-undo", 2, &[]);
    cluster.set("transaction_mode", "compensating");
    ctl_ok(
        &cluster,
        &["settings", "set", "proxy.cutover_wait_ms", "120000"],
    );
    let mut c = connect(cluster.port).await;
    let create = format!(
        "CREATE TABLE u.t (id INT PRIMARY KEY, v INT) SHARD BY {}",
        rule("s1", "s2")
    );
    run(
        &mut c,
        &[
            "CREATE DATABASE u",
            &create,
            "INSERT INTO u.t VALUES (1, 0), (2, 0)",
        ],
    )
    .await;

    let stops = Arc::new(AtomicBool::new(false));
    let commits = Arc::new(AtomicU32::new(0));
    let writer = tokio::spawn({
        let stops = stops.clone();
        let commits = commits.clone();
        async move {
            while !stops.load(Ordering::Relaxed) {
                run(&mut c, &TRANSFER).await;
                commits.fetch_add(1, Ordering::Relaxed);
            }
        }
    });
    start(&cluster, &["--rule", "u.t", &rule("s2", "s1")]);
    let wanted = commits.load(Ordering::Relaxed) + 3;
    let goes_on = async || writer.is_finished() || commits.load(Ordering::Relaxed) >= wanted;
    eventually("transfers commit after the cutover", goes_on).await;
    stops.store(true, Ordering::Relaxed);
    writer.await.unwrap();
    cluster.stop();
}
