//! Preflight checks before the backfill, and verification of shadow tables before cutover.

use super::{JOB_TIMEOUT, finish, jobs, run, wait};
use crate::fault::shard_crash::ShardProcess;
use crate::harness::cluster::{Cluster, connect};
use crate::harness::configured::servers_of;
use crate::operation::shardctl::{ctl_ok, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::time::{Duration, Instant};

const TO_S2: [&str; 3] = ["--rule", "m.t", "HASH (id) ON (s2)"];

/// Starts two shards with a table on s1. Returns the cluster and a direct connection to s2.
async fn with_table(name: &str) -> (Cluster, Conn) {
    let cluster = Cluster::start(name, 2, &[]);
    let table = "CREATE TABLE m.t (id INT PRIMARY KEY, a VARCHAR(9), b VARCHAR(9), c TEXT) \
                 STATS_PERSISTENT = 1 STATS_AUTO_RECALC = 0 SHARD BY HASH (id) ON (s1)";
    run(
        &mut connect(cluster.port).await,
        &["CREATE DATABASE m", table],
    )
    .await;
    let mut s1 = connect(cluster.shard_port).await;
    run(
        &mut s1,
        &["INSERT INTO m.t SELECT seq, 'x,y', 'z', '' FROM m.seq_1_to_6000"],
    )
    .await;
    let s2 = connect(servers_of(&cluster, 2)[1].port).await;
    (cluster, s2)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plan_estimates_duration_and_a_full_target_is_refused() {
    let (cluster, _) = with_table("reshard-room").await;
    let fake_statistics = async |rows: u64, pages: u64| {
        let set = format!(
            "UPDATE mysql.innodb_table_stats SET n_rows = {rows}, clustered_index_size = {pages} \
             WHERE table_name = 't'"
        );
        let mut s1 = connect(cluster.shard_port).await;
        run(&mut s1, &["ANALYZE TABLE m.t", &set, "FLUSH ENGINE LOGS"]).await;
        let mut c = connect(cluster.port).await;
        // The server reads persistent statistics only when it first opens a table, so restart it.
        ShardProcess::of(&cluster, "s1").kill_and_start();
        let until = Instant::now() + JOB_TIMEOUT;
        while let Err(e) = c.query_drop("SELECT id FROM m.t WHERE id = 1").await {
            assert!(Instant::now() < until, "{e}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    fake_statistics(18_000_000, 64).await;
    let plan = [&["reshard", "plan"][..], &TO_S2].concat();
    let text = ctl_ok(&cluster, &plan);
    assert!(
        text.contains("about 10 min") && !text.contains("s1 needs"),
        "{text}"
    );
    let start = [
        &["reshard", "start", "--no-wait", "--rows-per-second", "1000"][..],
        &TO_S2,
    ]
    .concat();
    let text = ctl_ok(&cluster, &[&start[..], &["--dry-run"]].concat());
    assert!(text.contains("about 5 h"), "{text}");
    let text = ctl_ok(&cluster, &plan);
    assert!(
        text.contains("s2 needs about 2 MiB") && text.contains("MiB free"),
        "{text}"
    );
    fake_statistics(18_000_000, 4_000_000_000).await;
    refused(&cluster, &start, "free up space");
    assert!(jobs(&cluster).is_empty());
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shadow_table_that_differs_blocks_cutover() {
    let (cluster, mut s2) = with_table("reshard-planted").await;
    for corruption in [
        "DELETE FROM @ WHERE id = 7",
        "INSERT INTO @ VALUES (-7, 'x,y', 'z', '')",
        "UPDATE @ SET c = NULL WHERE id = 7",
        // The concatenated values stay the same; only the column boundary moves.
        "UPDATE @ SET a = 'x', b = 'y,z' WHERE id = 7",
    ] {
        // The backfill pauses after the first 5,000 rows until its rate limit is lifted.
        let start = [
            "reshard",
            "start",
            "--no-wait",
            "--auto",
            "--rows-per-second",
            "1",
        ];
        ctl_ok(&cluster, &[&start[..], &TO_S2].concat());
        wait(&cluster, corruption, |j: &[Value]| {
            j[0]["tables"][0]["copied"].as_u64() > Some(0)
        });
        let shadow: Option<String> = s2
            .query_first("SHOW TABLES FROM shardwright_move")
            .await
            .unwrap();
        let shadow = format!("shardwright_move.`{}`", shadow.unwrap());
        run(&mut s2, &[&corruption.replace('@', &shadow)]).await;
        let job = jobs(&cluster)[0]["job"].to_string();
        ctl_ok(
            &cluster,
            &["reshard", "set", &job, "--rows-per-second", "0"],
        );
        wait(&cluster, corruption, |j: &[Value]| {
            assert_ne!(j[0]["phase"], "cut_over", "{corruption}");
            j[0]["last_error"]
                .as_str()
                .is_some_and(|t| t.contains("differ") && t.contains('7'))
        });
        finish(&cluster);
    }
    cluster.stop();
}
