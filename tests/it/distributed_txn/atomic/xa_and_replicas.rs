//! Shows why mode `xa` is refused on MariaDB with replicas. XA statements reach the binlog before the engine,
//! and nothing reconciles the two after a crash in between. Waiting for a nonexistent semi-synchronous
//! replica holds a statement at exactly that point. If this test fails with a new server version, the refusal
//! may be lifted. The refusal itself is tested in `distributed_txn::transaction_mode`.

use super::semi_sync::{LOSSLESS, WAITING};
use super::server_assumptions::{has, session};
use super::{RECOVERY_TIMEOUT, wait_for};
use crate::fault::shard_crash::ShardProcess;
use crate::harness::cluster::{Cluster, connect, try_connect};
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use std::time::{Duration, Instant};

/// Kills the server once the statement `last` is in its binlog, and restarts it.
async fn crash_in(cluster: &Cluster, before: &[&str], last: &'static str) -> Conn {
    let port = cluster.shard_port;
    let mut c = session(port).await;
    let mut writer = session(port).await;
    let durable = "SET GLOBAL sync_binlog = 1, GLOBAL innodb_flush_log_at_trx_commit = 1";
    run(&mut c, &[durable]).await;
    run(&mut writer, before).await;
    run(&mut c, &[LOSSLESS]).await;
    tokio::spawn(async move { writer.query_drop(last).await });
    wait_for(&mut c, WAITING, 1).await;
    ShardProcess::of(cluster, "s1").kill_and_start();
    eventually("the server has restarted", async || {
        try_connect(port, "root", "").await.is_ok()
    })
    .await;
    session(port).await
}

async fn prepared(c: &mut Conn) -> Vec<String> {
    let rows: Vec<Row> = c.query("XA RECOVER").await.unwrap();
    rows.iter().map(|r| r.get("data").unwrap()).collect()
}

/// Waits until replication stops, and returns the error code.
async fn replication_error(replica: &mut Conn) -> u32 {
    let until = Instant::now() + RECOVERY_TIMEOUT;
    loop {
        let status: Option<Row> = replica.query_first("SHOW SLAVE STATUS").await.unwrap();
        match status.as_ref().unwrap().get("Last_SQL_Errno").unwrap() {
            0 => assert!(
                Instant::now() < until,
                "replication has not stopped: {status:?}"
            ),
            code => return code,
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn crash_desynchronizes_xa_in_binlog_and_engine_and_stops_replicas() {
    let cluster = Cluster::start("xa-log", 1, &[]);
    let other = Cluster::start("xa-replica", 1, &[]);
    let port = cluster.shard_port;
    let mut c = connect(port).await;
    let log: Row = c.query_first("SHOW MASTER STATUS").await.unwrap().unwrap();
    let file: String = log.get(0).unwrap();
    let position: u64 = log.get(1).unwrap();
    let table = "CREATE TABLE facts.t (id INT PRIMARY KEY)";
    run(&mut c, &["CREATE DATABASE facts", table]).await;

    let a = ["XA START 'a'", "INSERT INTO t VALUES (1)", "XA END 'a'"];
    let mut c = crash_in(&cluster, &a, "XA PREPARE 'a'").await;
    assert!(prepared(&mut c).await.is_empty());

    let b = [
        "XA START 'b'",
        "INSERT INTO t VALUES (2)",
        "XA END 'b'",
        "XA PREPARE 'b'",
    ];
    let mut c = crash_in(&cluster, &b, "XA COMMIT 'b'").await;
    assert_eq!(prepared(&mut c).await, ["b"]);
    // Commit the branch as recovery would. The primary itself is then correct.
    run(&mut c, &["XA COMMIT 'b'"]).await;
    assert!(!has(&mut c, 1).await && has(&mut c, 2).await);

    let mut replica = connect(other.shard_port).await;
    let change = format!(
        "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {port}, MASTER_USER = 'root', \
         MASTER_LOG_FILE = '{file}', MASTER_LOG_POS = {position}"
    );
    // Ignore what the first server's proxy has written in the meantime.
    let only = "SET GLOBAL server_id = 77, GLOBAL replicate_wild_do_table = 'facts.%'";
    run(&mut replica, &[only, &change, "START SLAVE"]).await;
    assert_eq!(replication_error(&mut replica).await, 1397);
    assert_eq!(prepared(&mut replica).await, ["a"]);
    cluster.stop();
    other.stop();
}
