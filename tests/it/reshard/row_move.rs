//! Row moves: a small key, slot range or partition moves without a copy of the rows that stay.

pub mod key_types;
mod transfers;

use super::{LONG_PAUSE, counts, finish, jobs, run, start, wait};
use crate::harness::cluster::{Cluster, connect};
use crate::harness::configured::servers_of;
use crate::harness::tier::by_tier;
use crate::operation::shardctl::{ctl_at, ctl_ok};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

async fn direct(cluster: &Cluster) -> [Conn; 2] {
    let servers = servers_of(cluster, 2);
    [
        connect(servers[0].port).await,
        connect(servers[1].port).await,
    ]
}

fn assert_plan(cluster: &Cluster, what: &[&str], expected: &str) {
    let plan = ctl_ok(cluster, &[&["reshard", "plan"], what].concat());
    assert!(plan.contains(expected), "{plan}");
}

fn wait_for_error(cluster: &Cluster, text: &str) {
    wait(cluster, text, |jobs| {
        jobs[0]["last_error"].as_str().unwrap().contains(text)
    });
}

/// Moves a tenant of 1,000 rows out of a table of `rows`, and counts the rows that the servers write.
async fn check_rows_written(cluster: &Cluster, rows: u64) {
    let table = format!("m.t{rows}");
    let mut shards = direct(cluster).await;
    let create = format!(
        "CREATE TABLE {table} (id INT PRIMARY KEY, tenant INT, v VARCHAR(40), KEY (tenant)) \
         SHARD BY HASH (tenant) ON (s1) TRUST UNIQUE (id)"
    );
    run(&mut connect(cluster.port).await, &[&create]).await;
    let tenants = rows / 1_000;
    let fill =
        format!("INSERT INTO {table} SELECT seq, seq % {tenants}, MD5(seq) FROM m.seq_1_to_{rows}");
    run(&mut shards[0], &[&fill]).await;
    for shard in &mut shards {
        run(
            shard,
            &["SET GLOBAL userstat = 1", "FLUSH TABLE_STATISTICS"],
        )
        .await;
    }
    let what = ["--key", &table, "7", "s2"];
    assert_plan(
        cluster,
        &what,
        "method: row move of 1000 rows; expected pause",
    );
    start(cluster, &what);
    let job = jobs(cluster).remove(0);
    println!(
        "{rows} rows: statements were buffered for {} ms",
        job["pause_ms"]
    );
    let mut written = 0;
    for shard in &mut shards {
        let sql = "SELECT IFNULL(SUM(ROWS_CHANGED), 0) FROM information_schema.TABLE_STATISTICS \
                   WHERE TABLE_SCHEMA IN ('m', 'shardwright_move')";
        written += shard.query_first::<u64, _>(sql).await.unwrap().unwrap();
    }
    // Each row is staged, inserted, kept for a rollback and deleted. An attempt that is aborted on a busy
    // machine may write and revert the rows too, and these are then staged again.
    let aborted = job["aborted_cutovers"].as_u64().unwrap();
    assert!(
        (4_000..=4_000 + 10_000 * aborted).contains(&written),
        "{written}"
    );
    finish(cluster);
    assert_eq!(counts(cluster, 2, &table).await, [rows - 1_000, 1_000]);
}

#[tokio::test]
async fn cost_does_not_depend_on_the_rows_that_stay() {
    let cluster = Cluster::start("row-move-cost", 2, &[]);
    run(&mut connect(cluster.port).await, &["CREATE DATABASE m"]).await;
    for rows in [10_000, by_tier(20_000, 1_000_000)] {
        check_rows_written(&cluster, rows).await;
    }
    cluster.stop();
}

#[tokio::test]
async fn rows_arrive_where_the_sharding_function_places_them() {
    let cluster = Cluster::start("row-move-keys", 2, &[]);
    let ctl = |args: &[&str]| ctl_at(cluster.admin, &[&["reshard"], args].concat());
    let [_, mut s2] = direct(&cluster).await;
    key_types::check_placement(&mut connect(cluster.port).await, &mut s2, &ctl).await;
    cluster.stop();
}

#[tokio::test]
async fn unsuitable_moves_swap_tables_and_obstacles_postpone_the_cutover() {
    let cluster = Cluster::start("row-move-limits", 2, &[]);
    let mut c = connect(cluster.port).await;
    let statements = [
        "CREATE DATABASE m",
        "USE m",
        "CREATE TABLE t (k INT, id INT PRIMARY KEY) SHARD BY LIST (k) \
         (PARTITION a VALUES IN (1) ON s1, PARTITION b DEFAULT ON s2) TRUST UNIQUE (id)",
        "INSERT INTO t VALUES (1, 1), (1, 2), (1, 3), (2, 3)",
        "CREATE TABLE p (k INT PRIMARY KEY, v INT) SHARD BY HASH (k) ON (s1)",
        "CREATE TABLE c (k INT PRIMARY KEY, FOREIGN KEY (k) REFERENCES p (k) ON DELETE CASCADE) \
         SHARD BY HASH (k) ON (s1)",
        "CREATE TABLE n (k VARCHAR(9) COLLATE utf8mb4_general_ci PRIMARY KEY) SHARD BY HASH (k) ON (s1)",
        "INSERT INTO n VALUES ('é')",
    ];
    run(&mut c, &statements).await;
    let list = ["--partition", "m.t", "a", "s2"];
    let parent = ["--key", "m.p", "1", "s2"];
    assert_plan(&cluster, &parent, "m.c has the cascading foreign key");
    let trigger = "CREATE TRIGGER one BEFORE INSERT ON p FOR EACH ROW SET NEW.v = 1";
    run(&mut c, &["DROP TABLE c", trigger]).await;
    assert_plan(&cluster, &parent, "m.p has the trigger one");
    assert_plan(&cluster, &["--key", "m.n", "e", "s2"], "non-ASCII");
    cluster.set("row_move_rows_max", "2");
    assert_plan(&cluster, &list, "table swap");
    cluster.set("row_move_rows_max", "3");
    assert_plan(&cluster, &list, "row move of 3 rows");

    // Neither of two rows with the same primary key is lost.
    ctl_ok(
        &cluster,
        &[
            &["reshard", "start", "--no-wait", "--auto", LONG_PAUSE],
            &list[..],
        ]
        .concat(),
    );
    wait_for_error(&cluster, "same unique value");
    assert_eq!(counts(&cluster, 2, "m.t").await, [3, 1]);
    run(&mut c, &["DELETE FROM t WHERE k = 2"]).await;
    wait(&cluster, "cutover", |jobs| jobs[0]["phase"] == "cut_over");
    assert_eq!(counts(&cluster, 2, "m.t").await, [0, 3]);
    finish(&cluster);

    // A key that the server cannot hash, and that arrives during the job, is not left behind.
    run(&mut c, &["DELETE FROM n WHERE k = 'é'"]).await;
    ctl_ok(
        &cluster,
        &["reshard", "start", LONG_PAUSE, "--key", "m.n", "e", "s2"],
    );
    run(&mut c, &["INSERT INTO n VALUES ('é')"]).await;
    ctl_ok(
        &cluster,
        &[
            "reshard",
            "cutover",
            "--no-wait",
            &jobs(&cluster)[0]["job"].to_string(),
        ],
    );
    wait_for_error(&cluster, "non-ASCII");
    cluster.stop();
}
