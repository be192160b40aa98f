//! AUTO_INCREMENT counters survive resharding, and tables that cannot be copied exactly are refused up front.

use super::{finish, jobs, run, start, wait};
use crate::harness::cluster::{Cluster, connect};
use crate::harness::wait::eventually;
use crate::operation::shardctl::{ctl_ok, refused};
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn auto_increment_values_are_not_reused() {
    let cluster = Cluster::start("counters", 2, &[]);
    let mut c = connect(cluster.port).await;
    let tables = [
        "CREATE DATABASE z",
        "USE z",
        "CREATE TABLE one (id INT AUTO_INCREMENT PRIMARY KEY, v INT) SHARD BY SINGLE ON s1",
        "INSERT INTO one VALUES (), (), ()",
        "CREATE TABLE h (id INT PRIMARY KEY) WITH SYSTEM VERSIONING SHARD BY SINGLE ON s1",
        "CREATE TABLE checked (id INT PRIMARY KEY, v INT CHECK (v > 0)) SHARD BY SINGLE ON s1",
        "SET check_constraint_checks = 0",
        "INSERT INTO checked VALUES (1, 0)",
    ];
    run(&mut c, &tables).await;
    let versioned = [
        "reshard",
        "start",
        "--no-wait",
        "--rule",
        "z.h",
        "SINGLE ON s2",
        "--auto",
    ];
    refused(&cluster, &versioned, "its history would be lost");
    start(&cluster, &["--rule", "z.checked", "SINGLE ON s2"]);

    let slow = ["reshard", "start", "--rule", "z.one", "SINGLE ON s2"];
    ctl_ok(&cluster, &slow);
    let during_job = [
        "INSERT INTO one VALUES (), ()",
        "DELETE FROM one WHERE id > 3",
    ];
    run(&mut c, &during_job).await;
    let job = jobs(&cluster).last().unwrap()["job"].to_string();
    ctl_ok(&cluster, &["reshard", "cutover", &job]);
    run(&mut c, &["INSERT INTO one VALUES ()"]).await;
    assert_eq!(c.last_insert_id(), Some(6));

    // A new job on the same table closes the previous job's rollback window, which requires `--yes`.
    let again = ["reshard", "start", "--rule", "z.one", "HASH (id)", "--auto"];
    refused(&cluster, &again, "--yes");
    ctl_ok(&cluster, &[&again[..], &["--yes"]].concat());
    run(&mut c, &["INSERT INTO one VALUES ()"]).await;
    assert!(c.last_insert_id() > Some(6), "{:?}", c.last_insert_id());
    finish(&cluster);
    wait(&cluster, "all jobs are removed", |jobs| jobs.is_empty());
    cluster.stop();
}

#[tokio::test]
async fn shards_added_at_startup_join_one_by_one() {
    let cluster = Cluster::start("several", 2, &[]);
    let mut c = connect(cluster.port).await;
    let reference = [
        "CREATE DATABASE z",
        "CREATE TABLE z.r (id INT PRIMARY KEY) SHARD BY REFERENCE",
        "INSERT INTO z.r VALUES (1), (2)",
    ];
    run(&mut c, &reference).await;
    drop(c);
    let cluster = cluster.restart(4, &[]);
    let mut c = connect(cluster.port).await;
    let shards = "SELECT COUNT(*) FROM shardwright.shards";
    eventually("the new shards have joined", async || {
        c.query_first(shards).await.unwrap() == Some(4)
    })
    .await;
    assert_eq!(super::counts(&cluster, 4, "z.r").await, [2; 4]);
    cluster.stop();
}
