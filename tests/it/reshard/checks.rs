//! What is checked before rows move, and before their copies serve.

use super::{PATIENCE, finish, jobs, run, wait};
use crate::cluster::{Cluster, connect};
use crate::configured::servers_of;
use crate::failures::Victim;
use crate::shardctl::{fine, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::time::{Duration, Instant};

const TO_S2: [&str; 3] = ["--rule", "m.t", "HASH (id) ON (s2)"];

/// A table on the first of two shards, and a connection to the server of the second.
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
async fn a_plan_has_its_time_and_a_full_target_is_refused() {
    let (cluster, _) = with_table("reshard-room").await;
    let pretend = async |rows: u64, pages: u64| {
        let set = format!(
            "UPDATE mysql.innodb_table_stats SET n_rows = {rows}, clustered_index_size = {pages} \
             WHERE table_name = 't'"
        );
        let mut s1 = connect(cluster.shard_port).await;
        run(&mut s1, &["ANALYZE TABLE m.t", &set, "FLUSH ENGINE LOGS"]).await;
        let mut c = connect(cluster.port).await;
        // A server reads its statistics when it opens a table for the first time.
        Victim::of(&cluster, "s1").kill_and_start();
        let until = Instant::now() + PATIENCE;
        while let Err(e) = c.query_drop("SELECT id FROM m.t WHERE id = 1").await {
            assert!(Instant::now() < until, "{e}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    pretend(18_000_000, 64).await;
    let plan = [&["reshard", "plan"][..], &TO_S2].concat();
    let text = fine(&cluster, &plan);
    assert!(
        text.contains("about 10 minutes") && !text.contains("s1 needs"),
        "{text}"
    );
    let start = [
        &["reshard", "start", "--rows-per-second", "1000"][..],
        &TO_S2,
    ]
    .concat();
    let text = fine(&cluster, &[&start[..], &["--dry-run"]].concat());
    assert!(text.contains("about 5 hours"), "{text}");
    let text = fine(&cluster, &plan);
    assert!(
        text.contains("s2 needs about 2 MiB") && text.contains("MiB free"),
        "{text}"
    );
    pretend(18_000_000, 4_000_000_000).await;
    refused(&cluster, &start, "make room");
    assert!(jobs(&cluster).is_empty());
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_differs_never_serves() {
    let (cluster, mut s2) = with_table("reshard-planted").await;
    for planted in [
        "DELETE FROM @ WHERE id = 7",
        "INSERT INTO @ VALUES (-7, 'x,y', 'z', '')",
        "UPDATE @ SET c = NULL WHERE id = 7",
        // The same letters in the same order.
        "UPDATE @ SET a = 'x', b = 'y,z' WHERE id = 7",
    ] {
        // It rests behind the first 5,000 rows, until its limit is lifted.
        let start = ["reshard", "start", "--auto", "--rows-per-second", "1"];
        fine(&cluster, &[&start[..], &TO_S2].concat());
        wait(&cluster, planted, |j: &[Value]| {
            j[0]["tables"][0]["copied"].as_u64() > Some(0)
        });
        let copy: Option<String> = s2
            .query_first("SHOW TABLES FROM shardwright_move")
            .await
            .unwrap();
        let copy = format!("shardwright_move.`{}`", copy.unwrap());
        run(&mut s2, &[&planted.replace('@', &copy)]).await;
        let job = jobs(&cluster)[0]["job"].to_string();
        fine(
            &cluster,
            &["reshard", "set", &job, "--rows-per-second", "0"],
        );
        wait(&cluster, planted, |j: &[Value]| {
            assert_ne!(j[0]["phase"], "switched", "{planted}");
            j[0]["trouble"]
                .as_str()
                .is_some_and(|t| t.contains("differ") && t.contains('7'))
        });
        finish(&cluster);
    }
    cluster.stop();
}
