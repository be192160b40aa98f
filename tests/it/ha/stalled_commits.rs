//! Commits that a replica has received without acknowledging them.

use crate::harness::cluster::{Cluster, connect};
use crate::harness::wait::{DEADLINE, eventually};
use crate::operation::shardctl::json;
use mysql_async::prelude::Queryable;
use std::time::Duration;

#[tokio::test]
async fn commits_resume_when_their_acknowledgement_is_lost() {
    let cluster = Cluster::start("lost-acknowledgement", 1, &["--replicas", "1"]);
    let mut client = connect(cluster.port).await;
    let create = "CREATE DATABASE d; CREATE TABLE d.t (id INT PRIMARY KEY)";
    client.query_drop(create).await.unwrap();
    eventually("the replica acknowledges", async || {
        let instances = json(&cluster, &["instance", "list", "s1"]);
        instances[1]["confirmed"] == true
    })
    .await;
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
