//! A row that is written after verification and is not copied exactly blocks the cutover.

use super::{finish, jobs, run, wait};
use crate::harness::cluster::{Cluster, connect};
use crate::harness::configured::servers_of;
use crate::operation::shardctl::ctl_ok;
use mysql_async::prelude::Queryable;
use std::time::Duration;

fn start_job(cluster: &Cluster, table: &str) -> String {
    ctl_ok(
        cluster,
        &["reshard", "start", "--rule", table, "SINGLE ON s2"],
    );
    jobs(cluster)[0]["job"].to_string()
}

/// Sends a `cutover` or `rollback` command and asserts that the attempt is aborted with the error `why`.
fn assert_aborted(cluster: &Cluster, command: &str, job: &str, why: &str) {
    ctl_ok(cluster, &["reshard", command, "--no-wait", job]);
    wait(cluster, why, |jobs| {
        let has_cut_over =
            jobs.is_empty() || command == "cutover" && jobs[0]["phase"] == "cut_over";
        assert!(!has_cut_over, "{why}");
        jobs[0]["last_error"]
            .as_str()
            .is_some_and(|t| t.contains(why))
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn value_altered_by_catch_up_blocks_cutover_and_rollback() {
    let cluster = Cluster::start("reshard-inexact", 2, &[]);
    let mut c = connect(cluster.port).await;
    let setup = [
        "CREATE DATABASE m",
        "USE m",
        "SET sql_mode = '', time_zone = '+08:00'",
        "CREATE TABLE t (id INT PRIMARY KEY, w VARCHAR(4) CHARSET cp1250, ts TIMESTAMP NULL, \
         d DATE AS (DATE(ts)) STORED) SHARD BY SINGLE ON s1",
        "INSERT INTO t (id, ts) VALUES (1, '2026-01-02 01:00')",
    ];
    run(&mut c, &setup).await;
    let job = start_job(&cluster, "m.t");
    assert_aborted(
        &cluster,
        "cutover",
        &job,
        "(`id` = 1); the shadow table recomputes `d` in UTC",
    );
    let late = [
        "INSERT INTO t (id, w) VALUES (2, x'81')",
        "DELETE FROM t WHERE id = 1",
    ];
    run(&mut c, &late).await;
    assert_aborted(&cluster, "cutover", &job, "differ in the row (`id` = 2)");
    run(&mut c, &["UPDATE t SET w = 'a'"]).await;
    wait(&cluster, "cutover", |jobs| jobs[0]["phase"] == "cut_over");

    run(&mut c, &["INSERT INTO t (id, w) VALUES (3, x'81')"]).await;
    // A worker that resumes from a later binlog position must still know that the row is unverified.
    let mut s2 = connect(servers_of(&cluster, 2)[1].port).await;
    let recorded =
        "SELECT 1 FROM shardwright_sys.reshard WHERE direction = 'back' AND copied_rows > 0";
    let until = std::time::Instant::now() + super::JOB_TIMEOUT;
    while s2.query_first::<u8, _>(recorded).await.unwrap().is_none() {
        assert!(
            std::time::Instant::now() < until,
            "the unverified row was not recorded in the checkpoint"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let binlog_reader =
        "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND = 'Binlog Dump'";
    let binlog_reader: u64 = s2.query_first(binlog_reader).await.unwrap().unwrap();
    run(&mut s2, &[&format!("KILL {binlog_reader}")]).await;
    assert_aborted(&cluster, "rollback", &job, "differ in the row (`id` = 3)");
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicate_ids_written_after_verification_block_cutover() {
    let cluster = Cluster::start("reshard-twice", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(&mut c, &["CREATE DATABASE m"]).await;
    for (table, keys) in [
        ("m.a", "PRIMARY KEY (id)"),
        ("m.b", "PRIMARY KEY (k), UNIQUE (id)"),
    ] {
        let create = format!(
            "CREATE TABLE {table} (id INT AUTO_INCREMENT, k INT, {keys}) SHARD BY HASH (k)"
        );
        run(&mut c, &[&create]).await;
        let job = start_job(&cluster, table);
        // Insert the same id on both shards, as clients that supply explicit ids can.
        for (k, server) in servers_of(&cluster, 2).iter().enumerate() {
            let insert = format!("INSERT INTO {table} VALUES (1, {k})");
            run(&mut connect(server.port).await, &[&insert]).await;
        }
        assert_aborted(&cluster, "cutover", &job, "differ in the row");
        finish(&cluster);
    }
    cluster.stop();
}
