//! A failover during a schema change, and while replicas have yet to apply one.

use crate::harness::cluster::{Cluster, connect, try_connect};
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const CREATE: &str = "CREATE TABLE d.t (id INT PRIMARY KEY, v INT) SHARD BY RANGE (id) \
    (PARTITION low VALUES LESS THAN (100) ON s1, PARTITION high VALUES LESS THAN (MAXVALUE) ON s2)";

async fn connect_to(cluster: &Cluster, server: &str) -> Conn {
    let port = std::fs::read_to_string(cluster.dir.join(server).join("port")).unwrap();
    connect(port.trim().parse().unwrap()).await
}

async fn until_waiting(server: &mut Conn, statement: &str) {
    let sql = format!(
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST \
         WHERE STATE LIKE 'Waiting for % lock' AND INFO LIKE '%{statement}%'"
    );
    let waits = async || server.query_first(&sql).await.unwrap() == Some(1);
    eventually(&format!("{statement} waits for a lock"), waits).await;
}

async fn until_it_succeeds(cluster: &Cluster, sql: &str) {
    let attempt = async || {
        try_connect(cluster.port, "root", "")
            .await?
            .query_drop(sql)
            .await
    };
    eventually(sql, async || attempt().await.is_ok()).await;
}

async fn an_interrupted_job_completes(cluster: &Cluster) {
    let mut c = connect(cluster.port).await;
    let mut primary = connect_to(cluster, "shards/s2").await;
    // The first table creates the proxy's accounts on both shards.
    let first = CREATE.replace("d.t", "d.first");
    run(&mut c, &["CREATE DATABASE d", &first]).await;
    run(&mut primary, &["FLUSH TABLES WITH READ LOCK"]).await;
    let create = tokio::spawn(async move { c.query_drop(CREATE).await });
    until_waiting(&mut primary, "CREATE TABLE").await;
    cluster.kill_shard("s2");
    // The client waits for the failover, unless that takes long.
    if let Err(error) = create.await.unwrap() {
        assert!(
            error.to_string().contains("continues in the background"),
            "{error}"
        );
    }
    until_it_succeeds(cluster, "REPLACE INTO d.t VALUES (1, 1), (101, 1)").await;
}

async fn an_idle_reader_does_not_block_a_failover(cluster: &Cluster) {
    let mut reader = connect(cluster.port).await;
    let server = "SELECT @@server_id FROM d.t WHERE id = 1";
    let primary: Option<u64> = reader.query_first(server).await.unwrap();
    run(&mut reader, &["SET shardwright_reads = 'replica'"]).await;
    eventually("a transaction begins on the replica", async || {
        run(&mut reader, &["START TRANSACTION READ ONLY"]).await;
        reader.query_first(server).await.unwrap() != primary
    })
    .await;
    run(
        &mut connect(cluster.port).await,
        &["ALTER TABLE d.t ADD w INT"],
    )
    .await;
    until_waiting(&mut connect_to(cluster, "replicas/s1-2").await, "").await;
    cluster.kill_shard("s1");
    until_it_succeeds(cluster, "REPLACE INTO d.t VALUES (2, 1, 1), (102, 1, 1)").await;
    reader.query_drop(server).await.unwrap_err();
}

#[tokio::test]
async fn failovers_and_schema_changes_do_not_block_each_other() {
    let cluster = Cluster::start("ha-ddl", 2, &["--replicas", "1"]);
    an_interrupted_job_completes(&cluster).await;
    an_idle_reader_does_not_block_a_failover(&cluster).await;
    cluster.stop();
}
