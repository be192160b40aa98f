//! What shardctl reports during the rollback window.

use super::{jobs, run, start};
use crate::harness::cluster::{Cluster, connect};
use crate::harness::wait::eventually;
use crate::operation::shardctl::json;

/// A cluster in which a table of three rows has been cut over from s1 to s2.
async fn after_cutover(name: &str) -> Cluster {
    let cluster = Cluster::start(name, 2, &[]);
    let setup = [
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY) SHARD BY HASH (id) ON (s1)",
        "INSERT INTO d.t VALUES (1), (2), (3)",
    ];
    run(&mut connect(cluster.port).await, &setup).await;
    start(&cluster, &["--rule", "d.t", "HASH (id) ON (s2)"]);
    let is_open = async || jobs(&cluster)[0]["stage"] == "done; the rollback window is open";
    eventually("the rollback window is open", is_open).await;
    cluster
}

#[tokio::test]
async fn row_counts_survive_cutover_and_a_restart() {
    let cluster = after_cutover("status-rows").await;
    let job = jobs(&cluster).remove(0);
    assert_eq!(job["tables"][0]["copied"], 3, "{job}");
    let cluster = cluster.restart(2, &[]);
    let is_resumed = async || {
        let now = jobs(&cluster).remove(0);
        now["driver"] != job["driver"] && now["driver"] != "" && now["stage"] == job["stage"]
    };
    eventually("the new proxy drives the job", is_resumed).await;
    assert_eq!(jobs(&cluster)[0]["tables"][0]["copied"], 3);
    cluster.stop();
}

#[tokio::test]
async fn the_binlog_reader_is_not_a_replica() {
    let cluster = after_cutover("status-replicas").await;
    let report = json(&cluster, &["inspect"]).to_string();
    assert_eq!(
        report.matches("no replica is connected").count(),
        2,
        "{report}"
    );
    cluster.stop();
}
