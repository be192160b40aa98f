//! A clean shutdown of a primary whose commits wait for a replica.

use crate::distributed_txn::atomic::network::namespace::enter_namespace;
use crate::distributed_txn::atomic::testbed::keys_of;
use crate::ha::deployment::Deployment;
use crate::ha::hosts::network;
use crate::harness::wait::{eventually, within_deadline};
use mysql_async::Error;
use mysql_async::prelude::Queryable;
use std::path::{Path, PathBuf};

/// ER_ERROR_DURING_COMMIT, CR_SERVER_LOST and ER_SERVER_SHUTDOWN, which all leave the outcome open.
const UNKNOWN_OUTCOME: [u16; 3] = [1180, 2013, 1053];

/// Returns one script for each way to commit on s1. The last statement commits.
fn scripts(keys: &[u32]) -> Vec<Vec<String>> {
    let insert =
        |shard: usize, tx: u32| format!("INSERT INTO moves VALUES ({}, {tx})", keys[shard]);
    let text = String::from;
    vec![
        vec![insert(0, 1)],
        vec![text("BEGIN"), insert(0, 2), text("COMMIT")],
        vec![text("BEGIN"), insert(0, 3), text("BEGIN")],
        vec![
            text("SET autocommit = 0"),
            insert(0, 4),
            text("SET autocommit = 1"),
        ],
        // s1 decides, and then s1 prepares.
        vec![text("BEGIN"), insert(0, 5), insert(1, 5), text("COMMIT")],
        vec![text("BEGIN"), insert(1, 6), insert(0, 6), text("COMMIT")],
    ]
}

/// Cuts off the only replica of s1, shuts its primary down while commits wait, and fails over.
async fn shut_down_with_waiting_commits(mysql: &Path) {
    let mut cluster = Deployment::start("shutdown", [&["a", "a"], &["a"]], Some(mysql)).await;
    let mut client = cluster.proxies[0].connect().await;
    client.query_drop("USE bank").await.unwrap();
    let keys = keys_of(&mut client, 2).await;
    let addresses = [0, 1].map(|n| cluster.servers[n].address.clone());
    let cut = || network(&["cut", &addresses[0], &addresses[1]]);
    cluster
        .ctl(&["shard", "set", "s1", "--failover", "manual"])
        .await;

    // Going on without a replica releases waiting commits too, and that is no error.
    let insert = |tx: u32| {
        format!(
            "INSERT INTO moves VALUES ({}, {tx}), ({}, {tx})",
            keys[0], keys[1]
        )
    };
    client.query_drop(insert(100)).await.unwrap();
    cut();
    client.query_drop(insert(101)).await.unwrap();
    cluster.repair().await;

    cluster
        .ctl(&["settings", "set", "without_replica", "wait"])
        .await;
    let mut pending = Vec::new();
    for mut script in scripts(&keys) {
        let commit = script.pop().unwrap();
        let mut session = cluster.proxies[0].connect().await;
        session.query_drop("USE bank").await.unwrap();
        for sql in script {
            session.query_drop(sql).await.unwrap();
        }
        pending.push(async move { session.query_drop(commit).await });
    }
    let mut primary = cluster.servers[0].connect().await;
    cut();
    let commits = Vec::from_iter(pending.into_iter().map(tokio::spawn));
    let waiting = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE COMMAND = 'Query' \
        AND INFO REGEXP '^(INSERT INTO moves|COMMIT|XA COMMIT|XA PREPARE)' AND TIME >= 2";
    eventually("all commits wait", async || {
        primary.query_first(waiting).await.unwrap() >= Some(commits.len())
    })
    .await;
    drop(primary);
    cluster.servers[0].signal("-TERM");
    let mut results = Vec::new();
    for commit in commits {
        results.push(within_deadline("a commit", commit).await.unwrap());
    }
    println!("{results:#?}");
    let is_unknown = |result: &Result<(), Error>| match result {
        Err(Error::Server(error)) => UNKNOWN_OUTCOME.contains(&error.code),
        _ => false,
    };
    // The transaction that s1 did not prepare is known to have rolled back.
    let (unprepared, others) = results.split_last().unwrap();
    assert!(others.iter().all(is_unknown) && unprepared.is_err());

    cluster.servers[0].kill();
    cluster
        .ctl(&["settings", "set", "without_replica", "continue"])
        .await;
    eventually("the replica is promoted", async || {
        let _ = cluster.try_ctl(&["shard", "failover", "s1"]).await;
        cluster.members("s1").await[0] == 1
    })
    .await;
    // The locking read waits until recovery has ended the branches on s2.
    let mut rows: Vec<u32> = Vec::new();
    eventually("both shards have only the acknowledged rows", async || {
        let read = client.query("SELECT tx FROM moves FOR UPDATE").await;
        rows = read.unwrap_or_default();
        rows.sort_unstable();
        rows == [100, 100, 101, 101]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_acknowledges_no_waiting_commit() {
    if enter_namespace(module_path!(), "shutdown_acknowledges_no_waiting_commit") {
        let root = PathBuf::from(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap());
        shut_down_with_waiting_commits(&root).await;
    }
}
