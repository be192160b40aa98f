//! Commits that wait for a replica's acknowledgement.

use crate::harness::cluster::{Cluster, connect};
use crate::harness::replica::position;
use crate::harness::signal::Frozen;
use crate::harness::wait::{DEADLINE, eventually};
use crate::operation::shardctl::json;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::Duration;

/// Starts a shard with the table `d.t` and one acknowledging replica.
pub(super) async fn protected_shard(name: &str) -> (Cluster, Conn) {
    let cluster = Cluster::start(name, 1, &["--replicas", "1"]);
    let mut client = connect(cluster.port).await;
    let create = "CREATE DATABASE d; CREATE TABLE d.t (id INT PRIMARY KEY)";
    client.query_drop(create).await.unwrap();
    eventually("the replica acknowledges", async || {
        let instances = json(&cluster, &["instance", "list", "s1"]);
        instances[1]["confirmed"] == true
    })
    .await;
    (cluster, client)
}

#[tokio::test]
async fn kill_does_not_complete_a_commit_that_no_replica_has() {
    let (cluster, mut client) = protected_shard("killed-commit").await;
    cluster.set("without_replica", "wait");
    // Proxy accounts are created on first use, which is a commit too.
    let mut writer = connect(cluster.port).await;
    writer
        .query_drop("INSERT INTO d.t VALUES (0)")
        .await
        .unwrap();
    let mut primary = connect(cluster.shard_port).await;
    // The proxy repeats its grants after CREATE DATABASE. A waiting GRANT blocks all statements.
    eventually("nothing else writes", async || {
        let before = position(&mut primary).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        position(&mut primary).await == before
    })
    .await;
    let mut number = async |sql: &str| primary.query_first::<u64, _>(sql).await.unwrap().unwrap();
    let signals = "SELECT VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS \
        WHERE VARIABLE_NAME = 'COM_SIGNAL'";
    let waiting = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO LIKE '%VALUES (1)' \
        AND (STATE = 'Commit' OR STATE LIKE 'Waiting for semi-sync%')";

    let replica = Frozen::server_in(&cluster.dir.join("replicas/s1-2"));
    let kill = format!("KILL QUERY {}", writer.id());
    let write = tokio::spawn(async move { writer.query_drop("INSERT INTO d.t VALUES (1)").await });
    let has_begun = async || write.is_finished() || number(waiting).await == 1;
    eventually("the commit waits", has_begun).await;
    assert!(
        !write.is_finished(),
        "the commit did not wait: {:?}",
        write.await
    );
    let declined = number(signals).await;
    client.query_drop(kill).await.unwrap();
    let has_arrived = async || write.is_finished() || number(signals).await > declined;
    eventually("the KILL reaches the primary", has_arrived).await;
    let visible = number("SELECT COUNT(*) FROM d.t").await;

    // An OK within 100 ms may be trusted, as docs/decisions/high-availability.md explains.
    tokio::time::sleep(Duration::from_millis(100)).await;
    // A KILL on the server itself does complete the commit, so the proxy holds back the OK.
    let thread = number(&waiting.replace("COUNT(*)", "IFNULL(MAX(ID), 0)")).await;
    let mut operator = connect(cluster.shard_port).await;
    let _ = operator.query_drop(format!("KILL QUERY {thread}")).await;
    let barrier = "SELECT COUNT(*) FROM information_schema.PROCESSLIST \
        WHERE INFO LIKE 'INSERT INTO shardwright_sys.branch%'";
    let is_settled = async || write.is_finished() || number(barrier).await > 0;
    eventually("the proxy has seen the response", is_settled).await;
    let has_responded = write.is_finished();
    drop(replica);
    assert_eq!(visible, 1);
    let result = write.await.unwrap();
    assert!(!has_responded, "no replica had the commit: {result:?}");
    result.unwrap();
    cluster.stop();
}

#[tokio::test]
async fn commits_resume_when_their_acknowledgement_is_lost() {
    let (cluster, mut client) = protected_shard("lost-acknowledgement").await;
    let port = std::fs::read_to_string(cluster.dir.join("replicas/s1-2/port")).unwrap();
    let mut replica = connect(port.trim().parse().unwrap()).await;
    let writers = [
        connect(cluster.shard_port).await,
        connect(cluster.shard_port).await,
    ];

    // The replica receives the commits asynchronously, and then self-healing turns semi-sync on again.
    let mute = "STOP REPLICA IO_THREAD; SET GLOBAL rpl_semi_sync_slave_enabled = OFF; \
        START REPLICA IO_THREAD";
    replica.query_drop(mute).await.unwrap();
    let mut writes = Vec::new();
    for (id, mut writer) in writers.into_iter().enumerate() {
        let insert = format!("INSERT INTO d.t VALUES ({id})");
        writes.push(tokio::spawn(async move { writer.query_drop(insert).await }));
        // Two commit groups keep every later commit out of the binlog.
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    for write in writes {
        let ended = tokio::time::timeout(DEADLINE, write).await;
        if let Err(error) = ended.expect("the commit still waits").unwrap() {
            println!("the commit ended with: {error}");
        }
    }
    client
        .query_drop("INSERT INTO d.t VALUES (2)")
        .await
        .unwrap();
    let rows = client.query_first("SELECT COUNT(*) FROM d.t").await;
    assert_eq!(rows.unwrap(), Some(3));
    cluster.stop();
}
