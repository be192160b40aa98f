//! Recovery goes on without the oldest proxy, which normally scans for all.

use super::deployment::Deployment;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::distributed_txn::atomic::testbed::in_doubt_branches;
use crate::distributed_txn::manual_resolution::{FORMAT_ID, gid};
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use std::time::Duration;

/// A few scans, after which the second proxy relies on the first.
const HANDOVER: Duration = Duration::from_secs(4);
/// The index of the second shard's server.
const SECOND_PRIMARY: usize = 2;

/// Leaves a prepared branch without a decision on the second shard, and waits until it is rolled back.
async fn assert_branch_is_resolved(cluster: &Deployment, gid: &str) {
    let xid = format!("'{gid}','2',{FORMAT_ID}");
    let [start, end, prepare] = ["START", "END", "PREPARE"].map(|verb| format!("XA {verb} {xid}"));
    let mut owner = cluster.servers[SECOND_PRIMARY].connect().await;
    run(
        &mut owner,
        &[&start, "INSERT INTO outside.t VALUES (1)", &end, &prepare],
    )
    .await;
    owner.disconnect().await.unwrap();

    let mut server = cluster.servers[SECOND_PRIMARY].connect().await;
    eventually(&format!("{gid} is resolved"), async || {
        in_doubt_branches(&mut server, "TRUE").await.is_empty()
    })
    .await;
    let count = "SELECT COUNT(*) FROM outside.t FOR UPDATE";
    assert_eq!(server.query_first(count).await.unwrap(), Some(0));
}

#[tokio::test]
async fn branches_are_resolved_after_it_freezes_or_dies() {
    if !enter_namespace(
        module_path!(),
        "branches_are_resolved_after_it_freezes_or_dies",
    ) {
        return;
    }
    let mut cluster = Deployment::start("polling-proxy", [&["a", "a"], &["a"]], None).await;
    // The first proxy stays registered, and so the oldest.
    cluster
        .ctl(&["settings", "set", "fence_after_ms", "3600000"])
        .await;
    let table = [
        "CREATE DATABASE outside",
        "CREATE TABLE outside.t (id INT PRIMARY KEY)",
    ];
    run(&mut cluster.servers[SECOND_PRIMARY].connect().await, &table).await;

    tokio::time::sleep(HANDOVER).await;
    cluster.proxies[0].signal("-STOP");
    assert_branch_is_resolved(&cluster, &gid(1, "a")).await;
    cluster.proxies[0].signal("-CONT");

    tokio::time::sleep(HANDOVER).await;
    cluster.proxies[0].kill();
    assert_branch_is_resolved(&cluster, &gid(1, "b")).await;
}
