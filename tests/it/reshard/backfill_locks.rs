//! The backfill waits for a row locked by a transaction without blocking writes to other rows.

use super::constraint_names::{Ctl, job_when};
use super::run;
use crate::harness::cluster::{Cluster, connect};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::Duration;

async fn assert_not_blocked(c: &mut Conn, sql: &str) {
    // Far less than the five seconds for which the backfill waits for a lock.
    run(c, &["SET innodb_lock_wait_timeout = 2"]).await;
    for _ in 0..10 {
        run(c, &[sql]).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    run(c, &["SET innodb_lock_wait_timeout = DEFAULT"]).await;
}

/// Checks that writers are not blocked while the backfill waits for a row lock. Requires shards s1 and s2.
pub async fn check_writers_are_not_blocked([a, b]: [&mut Conn; 2], ctl: Ctl<'_>) {
    let rows = Vec::from_iter((1..=300).map(|k| format!("({k}, 0, 0)"))).join(", ");
    let statements = [
        "CREATE DATABASE l",
        "CREATE TABLE l.t (k INT PRIMARY KEY, v INT, i INT, KEY (i)) SHARD BY SINGLE ON s1",
        &format!("INSERT INTO l.t VALUES {rows}"),
        "BEGIN",
        "UPDATE l.t SET v = 1 WHERE k = 300",
    ];
    run(a, &statements).await;
    assert_eq!(
        ctl(&["start", "--no-wait", "--rule", "l.t", "HASH (k)"]).0,
        0
    );
    job_when(ctl, |j| {
        j["stage"] == "copying" || j["stage"] == "ready for cutover"
    });
    assert_not_blocked(b, "UPDATE l.t SET v = v + 1 WHERE k = 5").await;
    run(a, &["UPDATE l.t SET v = 1 WHERE k = 1", "COMMIT"]).await;
    let job = job_when(ctl, |j| j["stage"] == "ready for cutover");
    assert_eq!(ctl(&["cutover", &job]).0, 0);
    let sql = "SELECT k, v FROM l.t WHERE v > 0 ORDER BY k";
    let rows: Vec<(u32, u32)> = b.query(sql).await.unwrap();
    assert_eq!(rows, [(1, 1), (5, 10), (300, 1)]);
    assert_eq!(ctl(&["finish", "--no-wait", &job, "--yes"]).0, 0);
    job_when(ctl, |j| j.is_null());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backfill_does_not_block_writers_and_constraint_names_do_not_collide() {
    let cluster = Cluster::start("reshard-undisturbed", 2, &[]);
    let ctl = |args: &[&str]| {
        crate::operation::shardctl::ctl_at(cluster.admin, &[&["reshard"], args].concat())
    };
    let mut a = connect(cluster.port).await;
    let mut b = connect(cluster.port).await;
    check_writers_are_not_blocked([&mut a, &mut b], &ctl).await;
    super::constraint_names::check_constraint_names_survive(&mut a, &ctl).await;
    cluster.stop();
}
