//! Self-healing, and the cases in which the cluster must not fail over.

use super::deployment::Deployment;
use super::hosts::network;
use super::transfers::Transfers;
use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use std::time::Instant;

async fn settings_are_corrected(cluster: &mut Deployment) {
    let members = cluster.members("s1").await;
    for (member, damage, repaired, record) in [
        (1, "STOP REPLICA", "1", "started its replication"),
        (
            2,
            "SET GLOBAL read_only = 0",
            "@@read_only",
            "made it read-only",
        ),
        (
            0,
            "SET GLOBAL rpl_semi_sync_master_enabled = 0",
            "@@rpl_semi_sync_master_enabled",
            "semi-sync on",
        ),
        (
            0,
            "SET GLOBAL read_only = 1",
            "NOT @@read_only",
            "writable primary",
        ),
    ] {
        let mut server = cluster.servers[members[member]].connect().await;
        run(&mut server, &[damage]).await;
        let check = format!("SELECT {repaired}");
        eventually(damage, async || {
            server.query_first(&check).await.unwrap() == Some(1)
        })
        .await;
        cluster
            .until_output(&["audit", "--limit", "8"], record)
            .await;
        assert_eq!(cluster.repair().await, 0);
    }
    let mut replica = cluster.servers[members[1]].connect().await;
    run(&mut replica, &["CREATE DATABASE errant"]).await;
    cluster
        .until_output(&["audit", "--limit", "8"], "quarantined instance")
        .await;
    // No failover explains this transaction, so an operator decides.
    cluster
        .until_output(&["instance", "list"], "run shardctl instance rebuild s1-2")
        .await;
    cluster
        .ctl(&["instance", "rebuild", "s1-2", "--no-wait"])
        .await;
    cluster.repair().await;
    assert_eq!(cluster.members("s1").await, members);
}

/// The replicas hear from the primary throughout.
async fn a_failover_waits_until_no_proxy_commits(cluster: &mut Deployment) {
    let members = cluster.members("s1").await;
    let primary = &cluster.servers[members[0]].address;
    let leader = cluster.leader();
    network(&["cut", primary, &cluster.proxies[leader].address]);
    // The shard is marked down after a failover would have begun.
    let mut c = cluster.proxies[leader].connect().await;
    c.query_drop("SELECT COUNT(*) FROM bank.moves")
        .await
        .unwrap_err();
    assert_eq!(cluster.members("s1").await, members);
    network(&["heal"]);
    let proxies = Vec::from_iter(cluster.proxies.iter().map(|p| p.address.as_str())).join(" ");
    network(&["cut", primary, &proxies]);
    eventually("s1 has a new primary", async || {
        cluster.members("s1").await[0] != members[0]
    })
    .await;
    cluster.repair().await;
}

async fn a_failover_that_may_lose_commits_needs_an_operator(cluster: &mut Deployment) {
    let members = cluster.members("s1").await;
    cluster.servers[members[0]].kill();
    cluster.servers[members[1]].kill();
    cluster
        .until_output(&["inspect"], "--accept-data-loss")
        .await;
    let refusal = cluster
        .try_ctl(&["shard", "failover", "s1"])
        .await
        .unwrap_err();
    assert!(refusal.contains("may be the only replica"), "{refusal}");
    cluster
        .ctl(&["shard", "failover", "s1", "--accept-data-loss"])
        .await;
    assert_eq!(cluster.members("s1").await[0], members[2]);
    // The servers were idle, so they rejoin.
    assert_eq!(cluster.repair().await, 0);
}

async fn replicas_are_dispensable(cluster: &mut Deployment) {
    let members = cluster.members("s1").await;
    let transfers = Transfers::start(cluster).await;
    cluster.servers[members[1]].signal("-STOP");
    let has_one =
        |all: &[serde_json::Value]| all.iter().filter(|i| i["acknowledges"] == true).count() == 1;
    cluster
        .until("s1", "the frozen replica is no longer counted on", has_one)
        .await;
    // The remaining replica proves that nothing is lost, and then goes on alone.
    cluster.servers[members[0]].kill();
    transfers.resume(Instant::now(), None).await;
    cluster
        .until_output(&["inspect"], "no replica acknowledges")
        .await;
    cluster.repair().await;
    // A primary that restarts at once keeps its role, or is replaced.
    cluster.servers[members[2]].kill();
    cluster.repair().await;
    transfers.resume_everywhere().await;
    transfers.stop().await;
    cluster.audit("after losing replicas").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_sets_heal_and_fail_over_only_when_safe() {
    if !enter_namespace(
        module_path!(),
        "replica_sets_heal_and_fail_over_only_when_safe",
    ) {
        return;
    }
    let mut cluster = Deployment::start("healing", [&["a"; 3], &["a"]], None).await;
    settings_are_corrected(&mut cluster).await;
    a_failover_that_may_lose_commits_needs_an_operator(&mut cluster).await;
    a_failover_waits_until_no_proxy_commits(&mut cluster).await;
    replicas_are_dispensable(&mut cluster).await;
}
