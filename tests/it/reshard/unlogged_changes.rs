//! Changes whose rows cannot be identified from the binlog are refused, restart the backfill, or block the
//! cutover.

use super::{finish, jobs, run, wait};
use crate::harness::cluster::{Cluster, connect, error_of};
use crate::operation::shardctl::{ctl_ok, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const TO_S2: [&str; 3] = ["--rule", "m.t", "SINGLE ON s2"];

/// Recreates the table and starts a job that copies and verifies it. Returns the job id.
async fn start_job(cluster: &Cluster, c: &mut Conn) -> String {
    let setup = [
        "DROP TABLE IF EXISTS t",
        "CREATE TABLE t (id INT, v INT, PRIMARY KEY (id, v)) SHARD BY SINGLE ON s1",
        "INSERT INTO t VALUES (1, 1), (2, 2)",
    ];
    run(c, &setup).await;
    ctl_ok(cluster, &[&["reshard", "start"][..], &TO_S2].concat());
    jobs(cluster)[0]["job"].to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn direct_writes_logged_without_keys_restart_the_backfill() {
    let cluster = Cluster::start("reshard-unlogged", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(&mut c, &["CREATE DATABASE m", "USE m"]).await;
    let load = "LOAD DATA INFILE 'seven.txt' INTO TABLE t";
    let cases: [(&[&str], &[_]); 3] = [
        (
            &[
                "SET binlog_format = MIXED",
                "SET STATEMENT max_statement_time = 50 FOR UPDATE t SET v = 9",
            ],
            &[(1, 9), (2, 9)],
        ),
        (
            &[
                "SELECT 7, 7 INTO OUTFILE 'seven.txt'",
                "SET binlog_format = STATEMENT",
                load,
            ],
            &[(1, 1), (2, 2), (7, 7)],
        ),
        (
            &[
                "SET binlog_row_image = MINIMAL",
                "UPDATE t SET id = 5 WHERE id = 1",
            ],
            &[(2, 2), (5, 1)],
        ),
    ];
    for (statements, expected) in cases {
        let job = start_job(&cluster, &mut c).await;
        let mut direct = connect(cluster.shard_port).await;
        run(&mut direct, &[&["USE m"], statements].concat()).await;
        ctl_ok(&cluster, &["reshard", "cutover", "--no-wait", &job]);
        wait(&cluster, "cutover", |jobs| jobs[0]["phase"] == "cut_over");
        let rows: Vec<(u32, u32)> = c.query("SELECT * FROM t ORDER BY id").await.unwrap();
        assert_eq!(rows, expected, "{statements:?}");
        finish(&cluster);
    }
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exchanged_partitions_and_binlog_filters_prevent_resharding() {
    let filter = ["--shard-option", "binlog-ignore-db=quiet"];
    let cluster = Cluster::start("reshard-exchanged", 2, &filter);
    let mut c = connect(cluster.port).await;
    let setup = [
        "CREATE DATABASE quiet",
        "CREATE TABLE quiet.t (id INT PRIMARY KEY) SHARD BY SINGLE ON s1",
        "CREATE DATABASE m",
        "USE m",
        "CREATE TABLE p (id INT, v INT, PRIMARY KEY (id, v)) PARTITION BY HASH (id) PARTITIONS 1 \
         SHARD BY SINGLE ON s1",
    ];
    run(&mut c, &setup).await;
    let plan = ["reshard", "plan", "--rule", "quiet.t", "SINGLE ON s2"];
    refused(&cluster, &plan, "s1 runs with --binlog-ignore-db=quiet");
    refused(&cluster, &plan, "s2 runs with --binlog-ignore-db=quiet");

    let exchange = "ALTER TABLE p EXCHANGE PARTITION p0 WITH TABLE t";
    let mut direct = connect(cluster.shard_port).await;
    for direct_ddl in [exchange, "CREATE OR REPLACE TABLE t LIKE p"] {
        let job = start_job(&cluster, &mut c).await;
        let (code, text) = error_of(&mut c, exchange).await;
        assert!(code == 1205 && text.contains("resharding job"), "{text}");
        run(&mut direct, &["USE m", direct_ddl]).await;
        ctl_ok(&cluster, &["reshard", "cutover", "--no-wait", &job]);
        wait(&cluster, direct_ddl, |jobs| {
            assert_ne!(jobs[0]["phase"], "cut_over", "{direct_ddl}");
            jobs[0]["last_error"]
                .as_str()
                .is_some_and(|t| t.contains("m.t was changed on its shard"))
        });
        finish(&cluster);
    }
    cluster.stop();
}
