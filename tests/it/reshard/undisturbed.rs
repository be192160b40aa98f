//! The first copy waits for a row that a transaction has, and keeps nobody from other rows meanwhile.

use super::namesakes::{Ctl, job_when};
use super::run;
use crate::cluster::{Cluster, connect};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::Duration;

async fn is_not_kept_waiting(c: &mut Conn, sql: &str) {
    // Far less than the five seconds for which the backfill waits for a lock.
    run(c, &["SET innodb_lock_wait_timeout = 2"]).await;
    for _ in 0..10 {
        run(c, &[sql]).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    run(c, &["SET innodb_lock_wait_timeout = DEFAULT"]).await;
}

/// On a cluster with the shards s1 and s2.
pub async fn writers_go_on([a, b]: [&mut Conn; 2], ctl: Ctl<'_>) {
    let rows = Vec::from_iter((1..=300).map(|k| format!("({k}, 0, 0)"))).join(", ");
    let statements = [
        "CREATE DATABASE l",
        "CREATE TABLE l.t (k INT PRIMARY KEY, v INT, i INT, KEY (i)) SHARD BY SINGLE ON s1",
        &format!("INSERT INTO l.t VALUES {rows}"),
        "BEGIN",
        "UPDATE l.t SET v = 1 WHERE k = 300",
    ];
    run(a, &statements).await;
    assert_eq!(ctl(&["start", "--rule", "l.t", "HASH (k)"]).0, 0);
    job_when(ctl, |j| {
        j["stage"] == "copying" || j["stage"] == "ready to switch"
    });
    is_not_kept_waiting(b, "UPDATE l.t SET v = v + 1 WHERE k = 5").await;
    run(a, &["UPDATE l.t SET v = 1 WHERE k = 1", "COMMIT"]).await;
    let job = job_when(ctl, |j| j["stage"] == "ready to switch");
    assert_eq!(ctl(&["cutover", &job, "--wait"]).0, 0);
    let sql = "SELECT k, v FROM l.t WHERE v > 0 ORDER BY k";
    let rows: Vec<(u32, u32)> = b.query(sql).await.unwrap();
    assert_eq!(rows, [(1, 1), (5, 10), (300, 1)]);
    assert_eq!(ctl(&["finish", &job, "--yes"]).0, 0);
    job_when(ctl, |j| j.is_null());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_disturb_neither_writers_nor_each_other() {
    let cluster = Cluster::start("reshard-undisturbed", 2, &[]);
    let ctl = |args: &[&str]| crate::shardctl::at(cluster.admin, &[&["reshard"], args].concat());
    let (mut a, mut b) = (connect(cluster.port).await, connect(cluster.port).await);
    writers_go_on([&mut a, &mut b], &ctl).await;
    super::namesakes::keep_their_constraints(&mut a, &ctl).await;
    cluster.stop();
}
