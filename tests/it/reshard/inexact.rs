//! A row that is written behind the comparison, and whose copy is not exact, keeps the copy from serving.

use super::{finish, jobs, run, wait};
use crate::cluster::{Cluster, connect};
use crate::configured::servers_of;
use crate::shardctl::fine;
use mysql_async::prelude::Queryable;
use std::time::Duration;

fn ready(cluster: &Cluster, table: &str) -> String {
    fine(
        cluster,
        &[
            "reshard",
            "start",
            "--wait",
            "--rule",
            table,
            "SINGLE ON s2",
        ],
    );
    jobs(cluster)[0]["job"].to_string()
}

/// Orders a switch, which is given up for this reason.
fn stays(cluster: &Cluster, (order, job): (&str, &str), why: &str) {
    fine(cluster, &["reshard", order, job]);
    wait(cluster, why, |jobs| {
        let has_switched = jobs.is_empty() || order == "cutover" && jobs[0]["phase"] == "switched";
        assert!(!has_switched, "{why}");
        jobs[0]["trouble"].as_str().is_some_and(|t| t.contains(why))
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_value_that_changes_on_its_way_stops_the_switch_and_the_way_back() {
    let cluster = Cluster::start("reshard-inexact", 2, &[]);
    let mut c = connect(cluster.port).await;
    let make = [
        "CREATE DATABASE m",
        "USE m",
        "SET sql_mode = '', time_zone = '+08:00'",
        "CREATE TABLE t (id INT PRIMARY KEY, w VARCHAR(4) CHARSET cp1250, ts TIMESTAMP NULL, \
         d DATE AS (DATE(ts)) STORED) SHARD BY SINGLE ON s1",
        "INSERT INTO t (id, ts) VALUES (1, '2026-01-02 01:00')",
    ];
    run(&mut c, &make).await;
    let job = ready(&cluster, "m.t");
    stays(
        &cluster,
        ("cutover", &job),
        "(`id` = 1); a copy computes `d` anew",
    );
    let late = [
        "INSERT INTO t (id, w) VALUES (2, x'81')",
        "DELETE FROM t WHERE id = 1",
    ];
    run(&mut c, &late).await;
    stays(&cluster, ("cutover", &job), "differ in the row (`id` = 2)");
    run(&mut c, &["UPDATE t SET w = 'a'"]).await;
    wait(&cluster, "the switch", |jobs| {
        jobs[0]["phase"] == "switched"
    });

    run(&mut c, &["INSERT INTO t (id, w) VALUES (3, x'81')"]).await;
    // Whoever follows from a later place in the log must know of it too.
    let mut s2 = connect(servers_of(&cluster, 2)[1].port).await;
    let noted =
        "SELECT 1 FROM shardwright_sys.reshard WHERE direction = 'back' AND copied_rows > 0";
    let until = std::time::Instant::now() + super::PATIENCE;
    while s2.query_first::<u8, _>(noted).await.unwrap().is_none() {
        assert!(std::time::Instant::now() < until, "no doubt is noted");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let follower = "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND = 'Binlog Dump'";
    let follower: u64 = s2.query_first(follower).await.unwrap().unwrap();
    run(&mut s2, &[&format!("KILL {follower}")]).await;
    stays(&cluster, ("rollback", &job), "differ in the row (`id` = 3)");
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_rows_with_one_id_do_not_become_one() {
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
        let job = ready(&cluster, table);
        // As clients may that give ids themselves.
        for (k, server) in servers_of(&cluster, 2).iter().enumerate() {
            let insert = format!("INSERT INTO {table} VALUES (1, {k})");
            run(&mut connect(server.port).await, &[&insert]).await;
        }
        stays(&cluster, ("cutover", &job), "differ in the row");
        finish(&cluster);
    }
    cluster.stop();
}
