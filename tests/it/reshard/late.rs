//! What is copied reaches the replicas too: copying waits for one that is behind.

use super::{finish, jobs, run, wait};
use crate::cluster::{Cluster, connect};
use crate::shardctl::fine;
use crate::wait::eventually;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

/// A server of another cluster follows the first shard of this one from here on.
async fn follow(source: u16, replica: &mut Conn) {
    let mut at = connect(source).await;
    let log: Option<Row> = at.query_first("SHOW MASTER STATUS").await.unwrap();
    let log = log.unwrap();
    let (file, position): (String, u64) = (log.get(0).unwrap(), log.get(1).unwrap());
    let change = format!(
        "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {source}, MASTER_USER = 'root', \
         MASTER_LOG_FILE = '{file}', MASTER_LOG_POS = {position}"
    );
    run(
        replica,
        &["SET GLOBAL server_id = 77", &change, "START SLAVE"],
    )
    .await;
}

async fn behind_s(replica: &mut Conn) -> Option<u64> {
    let status: Option<Row> = replica.query_first("SHOW SLAVE STATUS").await.unwrap();
    status?.get::<Option<u64>, _>("Seconds_Behind_Master")?
}

#[tokio::test]
async fn copying_waits_for_replicas() {
    let cluster = Cluster::start("late", 2, &[]);
    let other = Cluster::start("follower", 1, &[]);
    let (mut c, mut replica) = (connect(cluster.port).await, connect(other.shard_port).await);
    follow(cluster.shard_port, &mut replica).await;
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
        behind_s(&mut replica).await >= Some(3)
    })
    .await;

    let spread = [
        "reshard",
        "start",
        "--spread",
        "--auto",
        "--replica-lag-s-max",
        "1",
    ];
    fine(
        &cluster,
        &[&spread[..], &["--rows-per-second", "5000"]].concat(),
    );
    wait(&cluster, "the replica", |jobs| {
        let stage = jobs.first().and_then(|j| j["stage"].as_str());
        stage.is_some_and(|s| s.contains("a replica of s1, is"))
    });
    assert_eq!(jobs(&cluster)[0]["phase"], "copying");
    run(&mut replica, &["UNLOCK TABLES"]).await;
    wait(&cluster, "the switch", |jobs| {
        jobs[0]["phase"] == "switched"
    });
    finish(&cluster);
    run(&mut replica, &["STOP SLAVE"]).await;
    other.stop();
    cluster.stop();
}
