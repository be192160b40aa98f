//! Changes whose rows the binary log does not name are refused, copied anew, or keep the table where it is.

use super::{finish, jobs, run, wait};
use crate::cluster::{Cluster, connect, error_of};
use crate::shardctl::{fine, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const TO_S2: [&str; 3] = ["--rule", "m.t", "SINGLE ON s2"];

/// Makes the table anew, and copies and compares it; gives the job.
async fn ready(cluster: &Cluster, c: &mut Conn) -> String {
    let make = [
        "DROP TABLE IF EXISTS t",
        "CREATE TABLE t (id INT, v INT, PRIMARY KEY (id, v)) SHARD BY SINGLE ON s1",
        "INSERT INTO t VALUES (1, 1), (2, 2)",
    ];
    run(c, &make).await;
    fine(
        cluster,
        &[&["reshard", "start", "--wait"][..], &TO_S2].concat(),
    );
    jobs(cluster)[0]["job"].to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_direct_writers_log_without_keys_is_copied_anew() {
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
    for (statements, wanted) in cases {
        let job = ready(&cluster, &mut c).await;
        let mut direct = connect(cluster.shard_port).await;
        run(&mut direct, &[&["USE m"], statements].concat()).await;
        fine(&cluster, &["reshard", "cutover", &job]);
        wait(&cluster, "the switch", |jobs| {
            jobs[0]["phase"] == "switched"
        });
        let rows: Vec<(u32, u32)> = c.query("SELECT * FROM t ORDER BY id").await.unwrap();
        assert_eq!(rows, wanted, "{statements:?}");
        finish(&cluster);
    }
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_are_exchanged_or_filtered_out_of_the_log_do_not_move() {
    let filter = ["--shard-option", "binlog-ignore-db=quiet"];
    let cluster = Cluster::start("reshard-exchanged", 2, &filter);
    let mut c = connect(cluster.port).await;
    let make = [
        "CREATE DATABASE quiet",
        "CREATE TABLE quiet.t (id INT PRIMARY KEY) SHARD BY SINGLE ON s1",
        "CREATE DATABASE m",
        "USE m",
        "CREATE TABLE p (id INT, v INT, PRIMARY KEY (id, v)) PARTITION BY HASH (id) PARTITIONS 1 \
         SHARD BY SINGLE ON s1",
    ];
    run(&mut c, &make).await;
    let plan = ["reshard", "plan", "--rule", "quiet.t", "SINGLE ON s2"];
    refused(&cluster, &plan, "s1 runs with --binlog-ignore-db=quiet");
    refused(&cluster, &plan, "s2 runs with --binlog-ignore-db=quiet");

    let exchange = "ALTER TABLE p EXCHANGE PARTITION p0 WITH TABLE t";
    let mut direct = connect(cluster.shard_port).await;
    for past in [exchange, "CREATE OR REPLACE TABLE t LIKE p"] {
        let job = ready(&cluster, &mut c).await;
        let (code, text) = error_of(&mut c, exchange).await;
        assert!(code == 1205 && text.contains("redistribution"), "{text}");
        run(&mut direct, &["USE m", past]).await;
        fine(&cluster, &["reshard", "cutover", &job]);
        wait(&cluster, past, |jobs| {
            assert_ne!(jobs[0]["phase"], "switched", "{past}");
            jobs[0]["trouble"]
                .as_str()
                .is_some_and(|t| t.contains("m.t was changed on its shard"))
        });
        finish(&cluster);
    }
    cluster.stop();
}
