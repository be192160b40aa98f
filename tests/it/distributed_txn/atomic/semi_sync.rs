//! How MariaDB treats a COMMIT that waits for a semi-synchronous replica. This is why the proxy never takes a
//! KILL or a crash to mean "rolled back", and queries the coordinator instead.

use super::server_assumptions::{has, session};
use super::wait_for;
use crate::fault::shard_crash::ShardProcess;
use crate::harness::cluster::{Cluster, connect, try_connect};
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

pub(super) const WAITING: &str =
    "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE LIKE '%semi-sync ACK%'";

/// Makes a transaction wait for a replica after it is written to the binlog and before the engine commits it.
pub(super) const LOSSLESS: &str = "SET GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC, \
    GLOBAL rpl_semi_sync_master_timeout = 3600000, GLOBAL rpl_semi_sync_master_enabled = 1";

/// Inserts a row whose COMMIT reaches the binlog and then waits indefinitely. Returns the connection id.
async fn unacknowledged(port: u16, id: u32) -> u32 {
    let mut c = session(port).await;
    let mut writer = session(port).await;
    run(&mut c, &[LOSSLESS]).await;
    let thread = writer.id();
    tokio::spawn(async move {
        writer
            .query_drop(format!("INSERT INTO t VALUES ({id})"))
            .await
    });
    wait_for(&mut c, WAITING, 1).await;
    assert!(!has(&mut c, id).await);
    thread
}

async fn survives_crash(cluster: &Cluster, id: u32, options: &[&str]) -> bool {
    let port = cluster.shard_port;
    unacknowledged(port, id).await;
    ShardProcess::of(cluster, "s1")
        .with(options)
        .kill_and_start();
    eventually("the server has restarted", async || {
        try_connect(port, "root", "").await.is_ok()
    })
    .await;
    has(&mut session(port).await, id).await
}

#[tokio::test]
async fn commit_that_no_replica_acknowledged_may_persist() {
    let cluster = Cluster::start("semi-sync", 1, &[]);
    let mut c = connect(cluster.shard_port).await;
    let table = "CREATE TABLE t (id INT PRIMARY KEY)";
    let durable = "SET GLOBAL sync_binlog = 1, GLOBAL innodb_flush_log_at_trx_commit = 1";
    run(
        &mut c,
        &["CREATE DATABASE facts", "USE facts", table, durable],
    )
    .await;
    // By default other sessions see a row before a replica has it, and the wait times out after ten seconds.
    let defaults = "SELECT @@rpl_semi_sync_master_wait_point, @@rpl_semi_sync_master_timeout";
    let defaults: Option<(String, u32)> = c.query_first(defaults).await.unwrap();
    assert_eq!(defaults, Some(("AFTER_COMMIT".into(), 10_000)));

    let thread = unacknowledged(cluster.shard_port, 1).await;
    run(&mut c, &[&format!("KILL {thread}")]).await;
    wait_for(&mut c, "SELECT COUNT(*) FROM t", 1).await;

    assert!(survives_crash(&cluster, 2, &[]).await);
    run(&mut connect(cluster.shard_port).await, &[durable]).await;
    let as_replica = ["--init-rpl-role=SLAVE", "--rpl-semi-sync-slave-enabled=1"];
    assert!(!survives_crash(&cluster, 3, &as_replica).await);
    cluster.stop();
}
