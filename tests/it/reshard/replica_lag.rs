//! Backfilled rows are replicated too, so the backfill waits for a lagging replica.

use super::{finish, jobs, run, wait};
use crate::harness::cluster::{Cluster, connect};
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_ok;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

/// Makes `replica` replicate from the server on port `source`, starting at the current binlog position.
async fn start_replication(source: u16, replica: &mut Conn) {
    let mut primary = connect(source).await;
    let log: Option<Row> = primary.query_first("SHOW MASTER STATUS").await.unwrap();
    let log = log.unwrap();
    let file: String = log.get(0).unwrap();
    let position: u64 = log.get(1).unwrap();
    let change = format!(
        "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {source}, MASTER_USER = 'root', \
         MASTER_LOG_FILE = '{file}', MASTER_LOG_POS = {position}"
    );
    // The replica is no copy of the source, so it lacks the row that the source's proxy updates.
    let settings = "SET GLOBAL server_id = 77, \
        GLOBAL replicate_ignore_table = 'shardwright_sys.metadata_changes'";
    run(replica, &[settings, &change, "START SLAVE"]).await;
}

async fn lag_seconds(replica: &mut Conn) -> Option<u64> {
    let status: Option<Row> = replica.query_first("SHOW SLAVE STATUS").await.unwrap();
    status?.get::<Option<u64>, _>("Seconds_Behind_Master")?
}

#[tokio::test]
async fn backfill_waits_for_lagging_replicas() {
    let cluster = Cluster::start("late", 2, &[]);
    let other = Cluster::start("follower", 1, &[]);
    let mut c = connect(cluster.port).await;
    let mut replica = connect(other.shard_port).await;
    start_replication(cluster.shard_port, &mut replica).await;
    let statements = [
        "CREATE DATABASE late",
        "USE late",
        "CREATE TABLE late.t (id INT PRIMARY KEY) SHARD BY HASH (id) ON (s1)",
        "INSERT INTO late.t SELECT seq FROM seq_1_to_20000",
    ];
    run(&mut c, &statements).await;
    let count = "SELECT COUNT(*) FROM late.t";
    eventually("the replica has caught up", async || {
        replica.query_first::<u64, _>(count).await.ok().flatten() == Some(20_000)
    })
    .await;
    run(&mut replica, &["FLUSH TABLES WITH READ LOCK"]).await;
    run(&mut c, &["INSERT INTO late.t VALUES (0)"]).await;
    eventually("the replica lags", async || {
        lag_seconds(&mut replica).await >= Some(3)
    })
    .await;

    let spread = [
        "reshard",
        "start",
        "--no-wait",
        "--spread",
        "--auto",
        "--replica-lag-s-max",
        "1",
    ];
    ctl_ok(
        &cluster,
        &[&spread[..], &["--rows-per-second", "5000"]].concat(),
    );
    wait(&cluster, "the job waits for the replica", |jobs| {
        let stage = jobs.first().and_then(|j| j["stage"].as_str());
        stage.is_some_and(|s| s.contains("a replica of s1, is"))
    });
    assert_eq!(jobs(&cluster)[0]["phase"], "copying");
    run(&mut replica, &["UNLOCK TABLES"]).await;
    wait(&cluster, "cutover", |jobs| jobs[0]["phase"] == "cut_over");
    finish(&cluster);
    run(&mut replica, &["STOP SLAVE"]).await;
    other.stop();
    cluster.stop();
}
