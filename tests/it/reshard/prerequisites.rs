//! Missing server settings and privileges of the management account are reported before a job starts, and
//! when they are lost during one.

use super::{counts, finish, jobs, run, wait};
use crate::harness::cluster::{Cluster, connect, connect_as};
use crate::harness::configured::servers_of;
use crate::operation::shardctl::{ctl_at, ctl_ok};
use mysql_async::Conn;

/// The management account of a quickstart cluster, for both socket and TCP connections.
const ROOTS: &str = "root@localhost, root@'127.0.0.1'";

/// Starts two shards with a table on s1. Returns the cluster and a connection to s2 under a separate account
/// that the tests do not modify.
async fn with_table(name: &str) -> (Cluster, Conn) {
    let cluster = Cluster::start(name, 2, &[]);
    let statements = [
        "CREATE DATABASE m",
        "USE m",
        "CREATE TABLE t (id INT PRIMARY KEY) SHARD BY HASH (id) ON (s1)",
        "INSERT INTO t SELECT seq FROM seq_1_to_6000",
    ];
    run(&mut connect(cluster.port).await, &statements).await;
    run(
        &mut connect(cluster.shard_port).await,
        &["ANALYZE TABLE m.t"],
    )
    .await;
    let port = servers_of(&cluster, 2)[1].port;
    let own = [
        "CREATE USER dba@localhost, dba@'127.0.0.1'",
        "GRANT ALL ON *.* TO dba@localhost, dba@'127.0.0.1' WITH GRANT OPTION",
    ];
    run(&mut connect(port).await, &own).await;
    let s2 = connect_as(port, "dba", "").await;
    (cluster, s2)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_privileges_and_retention_are_listed_at_once() {
    let (cluster, mut s2) = with_table("reshard-lacking").await;
    let revoke =
        format!("REVOKE REPLICATION SLAVE, BINLOG MONITOR, SUPER, ALTER ON *.* FROM {ROOTS}");
    let settings = "SET GLOBAL binlog_row_image = MINIMAL, GLOBAL binlog_expire_logs_seconds = 600";
    run(&mut s2, &[&revoke, settings]).await;
    let start = [
        "reshard",
        "start",
        "--no-wait",
        "--drain",
        "s1",
        "--rows-per-second",
        "1",
    ];
    let (code, text) = ctl_at(cluster.admin, &start);
    for problem in [
        "root on s2 lacks privileges: GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.*",
        "GRANT ALTER ON `m`.*",
        "GRANT ALTER ON `shardwright_move`.*",
        "binlog_row_image is MINIMAL on s2",
        "s2 retains its binary log for 10 min",
    ] {
        assert!(code == 1 && text.contains(problem), "{problem}: {text}");
    }
    assert!(jobs(&cluster).is_empty());
    // The privileges that the error asks for are sufficient.
    for what in [
        "REPLICATION SLAVE, REPLICATION CLIENT ON *.*",
        "ALTER ON m.*",
        "ALTER ON shardwright_move.*",
    ] {
        run(&mut s2, &[&format!("GRANT {what} TO {ROOTS}")]).await;
    }
    run(&mut s2, &["SET GLOBAL binlog_row_image = FULL"]).await;
    super::start(&cluster, &["--drain", "s1"]);
    finish(&cluster);
    assert_eq!(counts(&cluster, 2, "m.t").await, [0, 6_000]);
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_reports_a_dropped_account_and_resumes_when_it_is_recreated() {
    let (cluster, mut s2) = with_table("reshard-no-account").await;
    ctl_ok(&cluster, &["reshard", "start", "--drain", "s1"]);
    let job = jobs(&cluster)[0]["job"].to_string();
    run(&mut s2, &[&format!("DROP USER {ROOTS}"), "KILL USER root"]).await;
    ctl_ok(&cluster, &["reshard", "cutover", "--no-wait", &job]);
    wait(&cluster, "the job reports the error", |jobs| {
        assert_eq!(jobs[0]["phase"], "copying");
        let error = jobs[0]["last_error"].as_str().unwrap();
        error.contains("s2") && error.contains("Access denied for user 'root'")
    });
    let mut c = connect(cluster.port).await;
    run(&mut c, &["INSERT INTO m.t VALUES (0)"]).await;
    let recreate = [
        format!("CREATE USER {ROOTS}"),
        format!("GRANT ALL ON *.* TO {ROOTS} WITH GRANT OPTION"),
    ];
    run(&mut s2, &[&recreate[0], &recreate[1]]).await;
    wait(&cluster, "cutover", |jobs| jobs[0]["phase"] == "cut_over");
    finish(&cluster);
    assert_eq!(counts(&cluster, 2, "m.t").await, [0, 6_001]);
    cluster.stop();
}
