//! An idle open transaction blocks a cutover only until the job's transaction time limit is reached.

use super::{jobs, run, wait};
use crate::harness::cluster::{Cluster, connect};
use crate::operation::shardctl::ctl_ok;
use mysql_async::prelude::Queryable;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_transaction_that_blocks_cutover_is_reported_and_killed() {
    let cluster = Cluster::start("reshard-forgotten", 2, &[]);
    let mut c = connect(cluster.port).await;
    let setup = [
        "CREATE DATABASE k",
        "CREATE TABLE k.t (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "INSERT INTO k.t VALUES (1), (2), (3)",
        "CREATE TABLE k.other (id INT PRIMARY KEY) SHARD BY SINGLE ON s1",
    ];
    run(&mut c, &setup).await;
    let [mut idle, mut unrelated] = [connect(cluster.port).await, connect(cluster.port).await];
    run(&mut unrelated, &["BEGIN", "INSERT INTO k.other VALUES (1)"]).await;
    let rule = ["--rule", "k.t", "HASH (id) ON (s2)", "--auto"];
    ctl_ok(
        &cluster,
        &[&["reshard", "start", "--no-wait"], &rule[..]].concat(),
    );
    run(&mut idle, &["BEGIN", "SELECT * FROM k.t"]).await;
    let id: Option<u32> = idle.query_first("SELECT CONNECTION_ID()").await.unwrap();
    let named = format!("session {} of root", id.unwrap());
    let is_reported = |jobs: &[serde_json::Value]| {
        let error = jobs[0]["last_error"].as_str();
        jobs[0]["phase"] == "cut_over" || error.is_some_and(|t| t.contains(&named))
    };
    wait(
        &cluster,
        "the job reports the blocking session",
        is_reported,
    );
    let job = jobs(&cluster)[0]["job"].to_string();
    assert_eq!(jobs(&cluster)[0]["phase"], "copying");
    ctl_ok(
        &cluster,
        &["reshard", "set", &job, "--transaction-s-max", "2"],
    );
    wait(&cluster, "cutover", |jobs| jobs[0]["phase"] == "cut_over");
    assert_eq!(jobs(&cluster)[0]["killed_transactions"], 1);
    assert!(idle.query_drop("SELECT 1").await.is_err());
    run(&mut unrelated, &["COMMIT"]).await;
    let count: Option<u32> = c.query_first("SELECT COUNT(*) FROM k.other").await.unwrap();
    assert_eq!(count, Some(1));
    cluster.stop();
}
