//! Read/write splitting: which reads run on replicas, and what they see.

use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_at;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const POINT: &str = "SELECT @@server_id FROM d.t WHERE id = 1";

/// Starts shards with one replica each, and creates a table with rows on all of them.
async fn start(name: &str, shards: u16) -> (Cluster, Conn) {
    let cluster = Cluster::start(name, shards, &["--replicas", "1"]);
    let mut c = connect(cluster.port).await;
    for sql in [
        "CREATE DATABASE d",
        "CREATE TABLE d.t (id INT PRIMARY KEY, v INT NOT NULL DEFAULT 0) SHARD BY HASH (id)",
        "INSERT INTO d.t (id) VALUES (1), (2), (3), (4), (5), (6), (7), (8)",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    (cluster, c)
}

fn replica_file(cluster: &Cluster, replica: &str, file: &str) -> String {
    let path = cluster.dir.join(format!("replicas/{replica}/{file}"));
    std::fs::read_to_string(path).unwrap().trim().to_string()
}

async fn connect_to_replica(cluster: &Cluster, replica: &str) -> Conn {
    connect(replica_file(cluster, replica, "port").parse().unwrap()).await
}

async fn number(c: &mut Conn, sql: &str) -> u64 {
    c.query_first(sql).await.unwrap().unwrap()
}

/// Waits until a query for `@@server_id` is not served by `primary`.
async fn until_on_replica(c: &mut Conn, sql: &str, primary: u64) {
    let what = format!("a replica serves {sql}");
    eventually(&what, async || number(c, sql).await != primary).await;
}

/// Adds a row with `v = 100` on a replica only, without logging it.
async fn mark_replica(cluster: &Cluster, replica: &str, id: u32) {
    let mut direct = connect_to_replica(cluster, replica).await;
    let has_rows = async || {
        let count = direct.query_first("SELECT COUNT(*) FROM d.t").await;
        count.is_ok_and(|n: Option<u64>| n > Some(0))
    };
    eventually("the replica has the rows", has_rows).await;
    // The table's triggers run with their definer's privileges, which `read_only` stops. The failover leader
    // may restore that setting at any moment.
    let insert =
        format!("SET sql_log_bin = 0, GLOBAL read_only = 0; INSERT INTO d.t VALUES ({id}, 100)");
    eventually("the row is added", async || {
        direct.query_drop(&insert).await.is_ok()
    })
    .await;
}

#[tokio::test]
async fn users_sessions_and_hints_choose_replicas() {
    let (cluster, mut c) = start("replica-reads", 2).await;
    let primary = number(&mut c, POINT).await;
    let hinted = format!("/* shardwright_reads=replica */ {POINT}");
    until_on_replica(&mut c, &hinted, primary).await;
    assert_eq!(number(&mut c, POINT).await, primary, "the same digest");
    eventually("a replica serves a prepared statement", async || {
        c.exec_first(&hinted, ()).await.unwrap() != Some(primary)
    })
    .await;

    c.query_drop("SET shardwright_reads = 'replica'")
        .await
        .unwrap();
    until_on_replica(&mut c, POINT, primary).await;
    for sql in [
        format!("/* shardwright_reads=primary */ {POINT}"),
        format!("{POINT} FOR UPDATE"),
    ] {
        assert_eq!(number(&mut c, &sql).await, primary, "{sql}");
    }

    // A READ ONLY transaction stays on its replica; other transactions use the primary.
    eventually("a transaction begins on a replica", async || {
        c.query_drop("START TRANSACTION READ ONLY").await.unwrap();
        number(&mut c, POINT).await != primary
    })
    .await;
    assert_eq!(error_of(&mut c, "SELECT GET_LOCK('a', 0)").await.0, 1235);
    assert_ne!(number(&mut c, POINT).await, primary);
    c.query_drop("BEGIN").await.unwrap();
    assert_eq!(number(&mut c, POINT).await, primary);
    c.query_drop("COMMIT").await.unwrap();

    // Scatter, merge and gather.
    mark_replica(&cluster, "s1-2", 101).await;
    mark_replica(&cluster, "s2-2", 102).await;
    for (sql, rows) in [
        ("SELECT id FROM d.t WHERE v = 100", 2),
        ("SELECT id FROM d.t WHERE v = 100 ORDER BY id LIMIT 5", 2),
        (
            "SELECT a.id FROM d.t a JOIN d.t b ON a.v = b.v WHERE a.v = 100",
            4,
        ),
    ] {
        let is_on_replicas = async || c.query::<u64, _>(sql).await.unwrap().len() == rows;
        eventually(sql, is_on_replicas).await;
    }

    let create = "CREATE USER app IDENTIFIED BY 'secret'; GRANT SELECT ON d.* TO app";
    c.query_drop(create).await.unwrap();
    let mut app = connect_as(cluster.port, "app", "secret").await;
    assert_eq!(number(&mut app, POINT).await, primary);
    let (code, text) = ctl_at(cluster.admin, &["user", "set", "app", "--reads", "replica"]);
    assert_eq!(code, 0, "{text}");
    until_on_replica(&mut app, POINT, primary).await;
    cluster.stop();
}

#[tokio::test]
async fn a_replica_that_is_behind_or_dead_serves_no_reads() {
    let (cluster, mut writer) = start("replica-lag", 1).await;
    let primary = number(&mut writer, POINT).await;
    let mut reader = connect(cluster.port).await;
    let other = "CREATE TABLE d.blocked (id INT PRIMARY KEY)";
    writer.query_drop(other).await.unwrap();
    for c in [&mut writer, &mut reader] {
        c.query_drop("SET shardwright_reads = 'replica'")
            .await
            .unwrap();
        until_on_replica(c, POINT, primary).await;
    }
    let mut direct = connect_to_replica(&cluster, "s1-2").await;
    let block = "LOCK TABLES d.blocked READ";

    // The writer sees its write at once, and everybody does after the lag bound.
    direct.query_drop(block).await.unwrap();
    let write = "INSERT INTO d.blocked VALUES (1); UPDATE d.t SET v = 1 WHERE id = 1";
    writer.query_drop(write).await.unwrap();
    let value = "SELECT v FROM d.t WHERE id = 1";
    assert_eq!(number(&mut writer, value).await, 1);
    eventually("the lag bound is exceeded", async || {
        number(&mut reader, value).await == 1
    })
    .await;
    direct.query_drop("UNLOCK TABLES").await.unwrap();
    until_on_replica(&mut writer, POINT, primary).await;

    // Everybody sees a schema change at once.
    direct.query_drop(block).await.unwrap();
    let alter = "INSERT INTO d.blocked VALUES (2); ALTER TABLE d.t ADD w INT NOT NULL DEFAULT 5";
    writer.query_drop(alter).await.unwrap();
    assert_eq!(
        number(&mut reader, "SELECT w FROM d.t WHERE id = 1").await,
        5
    );
    direct.query_drop("UNLOCK TABLES").await.unwrap();
    until_on_replica(&mut reader, POINT, primary).await;

    let pid = replica_file(&cluster, "s1-2", "pid");
    let killed = std::process::Command::new("kill")
        .args(["-9", &pid])
        .status();
    assert!(killed.unwrap().success());
    eventually("the primary serves reads, without an error", async || {
        number(&mut reader, POINT).await == primary
    })
    .await;
    cluster.stop();
}
