//! One command scales a quickstart cluster from two shards to four, and another scales it back, under load.

use super::bank_workload::Load;
use super::{counts, jobs, run, wait};
use crate::harness::binaries::{SHARDWRIGHT, shardctl};
use crate::harness::cluster::{Cluster, connect};
use crate::harness::configured::servers_of;
use crate::operation::shardctl::{ctl_ok, json, refused};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scale_out_to_four_shards_and_back_to_two() {
    let cluster = Cluster::start("reshard-growth", 2, &[]);
    let tables = [
        "SET NAMES utf8mb4",
        "CREATE DATABASE bank COLLATE utf8mb4_bin",
        "CREATE TABLE bank.mood (id INT PRIMARY KEY, e ENUM('😀', '😁')) SHARD BY HASH (id)",
        "CREATE TABLE bank.moods (e ENUM('😀', '😁'), id INT PRIMARY KEY) SHARD BY REFERENCE",
        "INSERT INTO bank.moods VALUES ('😁', 1)",
    ];
    run(&mut connect(cluster.port).await, &tables).await;
    let load = Load::start(&cluster, 2_000).await;
    // Build shardctl first: `quickstart` runs the one in its own directory.
    shardctl();
    let grown = std::process::Command::new(SHARDWRIGHT)
        .args(["quickstart", "--add-shards", "2", "--spread"])
        .args(["--shard-option", "innodb-log-file-size=16M", "--dir"])
        .arg(cluster.dir.to_str().unwrap())
        .output()
        .unwrap();
    assert!(grown.status.success(), "{grown:?}");
    let mut last = connect(servers_of(&cluster, 4)[3].port).await;
    let emoji_inserts = [
        "SET NAMES utf8mb4",
        "BEGIN",
        "INSERT INTO bank.mood VALUES (1, '😁')",
        "INSERT INTO bank.moods VALUES ('😁', 2)",
        "ROLLBACK",
    ];
    run(&mut last, &emoji_inserts).await;
    let four = counts(&cluster, 4, "bank.account").await;
    assert!(four.iter().all(|n| *n > 400), "{four:?}");
    assert_eq!(jobs(&cluster)[0]["phase"], "cut_over");
    wait(&cluster, "the cutover pause is recorded", |jobs| {
        !jobs[0]["pause_ms"].is_null()
    });
    let last = &json(&cluster, &["reshard", "history"])[0];
    assert!(last["pause_ms"].is_u64(), "{last}");

    for (names, why) in [
        (&["s3", "s9"][..], "no shard s9"),
        (&["s3", "s3"], "twice"),
        (&["s1", "s2", "s3", "s4"], "no other shard"),
    ] {
        let remove = [&["shard", "remove", "--drain", "--yes"], names].concat();
        refused(&cluster, &remove, why);
    }
    refused(
        &cluster,
        &["reshard", "start", "--drain", "s3", "s4"],
        "--yes",
    );
    ctl_ok(
        &cluster,
        &[
            "shard",
            "remove",
            "s3",
            "s4",
            "--drain",
            "--yes",
            super::LONG_PAUSE,
        ],
    );
    let shards = json(&cluster, &["shard", "list"]);
    assert_eq!(shards.as_array().unwrap().len(), 2, "{shards}");
    let two = counts(&cluster, 2, "bank.account").await;
    assert!(two.iter().all(|n| *n > 800), "{two:?}");
    load.stop_and_verify().await;
    cluster.stop();
}
