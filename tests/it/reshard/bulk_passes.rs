//! Passes over whole tables: bounded chunks, resumption, and the split of a shard.

use super::{counts, finish, jobs, run, start, wait};
use crate::harness::cluster::{Cluster, connect};
use crate::harness::configured::servers_of;
use crate::harness::wait::eventually;
use crate::operation::shardctl::{ctl_at, ctl_ok, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

async fn number(conn: &mut Conn, sql: &str) -> u64 {
    conn.query_first(sql).await.unwrap().unwrap()
}

/// A job that moves 66,000 rows to s1, in a table whose ranges alternate and whose rows can collide.
struct SlowJob {
    cluster: Cluster,
    s1: Conn,
    id: String,
    shadow: String,
}

impl SlowJob {
    /// Returns once each source has copied its first chunk.
    async fn start(name: &str) -> Self {
        let cluster = Cluster::start(name, 2, &[]);
        let table = "CREATE TABLE m.t (id INT PRIMARY KEY, v INT, UNIQUE KEY (v)) SHARD BY RANGE (id) (\
                     PARTITION a VALUES LESS THAN (10) ON s1, PARTITION b VALUES LESS THAN (60010) ON s2, \
                     PARTITION c VALUES LESS THAN (MAXVALUE) ON s1) TRUST UNIQUE (v)";
        let mut client = connect(cluster.port).await;
        run(&mut client, &["CREATE DATABASE m", table]).await;
        let mut s1 = connect(cluster.shard_port).await;
        let mut s2 = connect(servers_of(&cluster, 2)[1].port).await;
        let fill = |ids| format!("INSERT INTO m.t SELECT seq, seq FROM m.seq_{ids}");
        run(&mut s1, &[&fill("60010_to_66009")]).await;
        run(&mut s2, &[&fill("10_to_60009")]).await;
        let slowly = ["reshard", "start", "--no-wait", "--rows-per-second", "1"];
        let rule = ["--rule", "m.t", "HASH (id) ON (s1) TRUST UNIQUE (v)"];
        ctl_ok(&cluster, &[&slowly[..], &rule].concat());
        wait(&cluster, "the first chunks", |jobs| {
            jobs[0]["tables"][0]["copied"] == 10_000
        });
        let shadows = s1.query_first("SHOW TABLES FROM shardwright_move");
        let shadow: String = shadows.await.unwrap().unwrap();
        Self {
            id: jobs(&cluster)[0]["job"].to_string(),
            shadow: format!("shardwright_move.{shadow}"),
            cluster,
            s1,
        }
    }

    /// Lets the job run until half of the rows are verified. Logs the verification's checkpoints.
    async fn verify_half(&mut self) {
        let log = "CREATE TABLE shardwright_move.saved (verified INT)";
        let record = "CREATE TRIGGER shardwright_sys.record AFTER INSERT ON shardwright_sys.reshard \
                      FOR EACH ROW INSERT INTO shardwright_move.saved SELECT NEW.copied_rows FROM DUAL \
                      WHERE NEW.table_id >> 56 = 1 AND (NEW.copied_rows < 30000 OR GET_LOCK('hold', 600))";
        run(&mut self.s1, &[log, record, "DO GET_LOCK('hold', 0)"]).await;
        let unlimited = ["reshard", "set", &self.id, "--rows-per-second", "0"];
        ctl_ok(&self.cluster, &unlimited);
        let held = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE = 'User lock'";
        eventually("half of the rows are verified", async || {
            number(&mut self.s1, held).await > 0
        })
        .await;
    }

    /// Kills the proxy, and expects that the next one refuses the cutover because of the row 77.
    async fn expect_difference_after_restart(mut self) -> Cluster {
        let cluster = self.cluster.kill_and_start(2);
        // The restart may have ended the session that holds the lock.
        let _ = self.s1.query_drop("DO RELEASE_LOCK('hold')").await;
        ctl_ok(&cluster, &["reshard", "cutover", "--no-wait", &self.id]);
        wait(&cluster, "the difference blocks the cutover", |jobs| {
            assert_ne!(jobs[0]["phase"], "cut_over");
            jobs[0]["last_error"]
                .as_str()
                .is_some_and(|error| error.contains("`id` = 77"))
        });
        cluster
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn verification_resumes_in_bounded_chunks_and_remembers_a_difference() {
    let mut job = SlowJob::start("bulk-verify").await;
    let damage = format!("UPDATE {} SET v = 1 WHERE id = 77", job.shadow);
    run(&mut job.s1, &[&damage]).await;
    job.verify_half().await;
    let cluster = job.expect_difference_after_restart().await;
    let mut s1 = connect(cluster.shard_port).await;
    let saved: Vec<u64> = s1
        .query("SELECT verified FROM shardwright_move.saved")
        .await
        .unwrap();
    assert_eq!(saved.last(), Some(&66_000));
    assert!(saved[0] <= 20_000, "{saved:?}");
    assert!(
        saved.is_sorted(),
        "the verification has started again: {saved:?}"
    );
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn verification_starts_again_if_a_verified_row_was_displaced_before_a_restart() {
    let mut job = SlowJob::start("bulk-collision").await;
    job.verify_half().await;
    let duplicate = "UPDATE m.t SET v = 77 WHERE id = 66000";
    run(&mut connect(job.cluster.port).await, &[duplicate]).await;
    let displaced = format!("SELECT COUNT(*) FROM {} WHERE id = 77", job.shadow);
    eventually("the duplicate displaces a row", async || {
        number(&mut job.s1, &displaced).await == 0
    })
    .await;
    job.expect_difference_after_restart().await.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_split_touches_two_shards_and_keeps_tables_colocated() {
    let cluster = Cluster::start("bulk-split", 3, &[]);
    let mut c = connect(cluster.port).await;
    let rows = Vec::from_iter((1..=900).map(|id| format!("({id}, 0)"))).join(", ");
    let setup = [
        "CREATE DATABASE m",
        "USE m",
        "CREATE TABLE account (id INT PRIMARY KEY, v INT) SHARD BY HASH (id) ON (s1, s2)",
        "CREATE TABLE total (id INT NOT NULL, v INT, UNIQUE KEY by_id (id)) SHARD BY HASH (id) ON (s1, s2)",
        "CREATE TRIGGER sum AFTER UPDATE ON account FOR EACH ROW \
         UPDATE total SET v = v + NEW.v WHERE id = NEW.id",
        &format!("INSERT INTO account VALUES {rows}"),
        &format!("INSERT INTO total VALUES {rows}"),
    ];
    run(&mut c, &setup).await;
    let plan = ctl_ok(&cluster, &["reshard", "plan", "--spread"]);
    assert!(
        plan.contains("are copied to move") && plan.contains("--split s1 s3"),
        "{plan}"
    );
    refused(
        &cluster,
        &["reshard", "plan", "--split", "s1", "s1"],
        "another shard",
    );
    let before = counts(&cluster, 2, "m.account").await;
    ctl_ok(&cluster, &["reshard", "start", "--split", "s1", "s3"]);
    run(&mut c, &["UPDATE account SET v = 1"]).await;
    let mut s2 = connect(servers_of(&cluster, 3)[1].port).await;
    let shadows =
        "SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'shardwright_move'";
    assert_eq!(number(&mut s2, shadows).await, 0);
    ctl_ok(
        &cluster,
        &["reshard", "cutover", &jobs(&cluster)[0]["job"].to_string()],
    );
    finish(&cluster);
    let after = counts(&cluster, 3, "m.account").await;
    assert!(
        after[1] == before[1] && after[2] > before[0] / 3,
        "{after:?}"
    );
    let later = [
        "UPDATE account SET v = 2",
        "CREATE TABLE child (id INT PRIMARY KEY, v INT, FOREIGN KEY (id) REFERENCES account (id)) \
         SHARD BY HASH (id)",
        &format!("INSERT INTO child VALUES {rows}"),
    ];
    run(&mut c, &later).await;
    assert_eq!(number(&mut c, "SELECT SUM(v) FROM total").await, 3 * 900);
    assert_eq!(counts(&cluster, 3, "m.child").await, after);
    cluster.stop();
}

#[tokio::test]
async fn the_steps_that_inspect_and_plan_give_make_a_table_movable() {
    let cluster = Cluster::start("bulk-steps", 2, &[]);
    let mut c = connect(cluster.port).await;
    let setup = [
        "CREATE DATABASE m",
        "CREATE TABLE m.t (a INT NOT NULL, s VARCHAR(9) CHARSET big5, e ENUM('', 'x')) \
         SHARD BY HASH (a) ON (s1)",
        "INSERT INTO m.t VALUES (1, 'a', ''), (2, 'b', 'x')",
    ];
    run(&mut c, &setup).await;
    let steps = [
        "ALTER TABLE `m`.`t` ADD PRIMARY KEY (...)",
        "ALTER TABLE `m`.`t` MODIFY `e` VARCHAR(255)",
        "ALTER TABLE `m`.`t` CONVERT TO CHARACTER SET utf8mb4",
    ];
    let split = ["reshard", "plan", "--split", "s1", "s2"];
    for step in steps {
        refused(&cluster, &split, step);
        let (_, report) = ctl_at(cluster.admin, &["inspect", "--output", "json"]);
        assert!(report.contains(step), "{report}");
        run(&mut c, &[&step.replace("...", "a")]).await;
    }
    ctl_ok(&cluster, &split);
    cluster.stop();
}

#[tokio::test]
async fn large_rows_are_copied_in_chunks_of_bounded_size() {
    let cluster = Cluster::start("bulk-large", 2, &[]);
    let table = "CREATE TABLE m.t (id INT PRIMARY KEY, v LONGBLOB) SHARD BY HASH (id) ON (s1)";
    run(
        &mut connect(cluster.port).await,
        &["CREATE DATABASE m", table],
    )
    .await;
    let fill = "INSERT INTO m.t SELECT seq, REPEAT('x', 2 << 20) FROM m.seq_1_to_20";
    run(&mut connect(cluster.shard_port).await, &[fill]).await;
    let rule = ["--rule", "m.t", "HASH (id) ON (s2)"];
    let slowly = ["reshard", "start", "--no-wait", "--rows-per-second", "1"];
    ctl_ok(&cluster, &[&slowly[..], &rule].concat());
    wait(&cluster, "a chunk of 16 MiB", |jobs| {
        jobs[0]["tables"][0]["copied"] == 8
    });
    finish(&cluster);
    start(&cluster, &rule);
    let mut s2 = connect(servers_of(&cluster, 2)[1].port).await;
    assert_eq!(
        number(&mut s2, "SELECT SUM(LENGTH(v)) FROM m.t").await,
        40 << 20
    );
    cluster.stop();
}
