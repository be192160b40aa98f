//! A MariaDB primary that has closed its binlog goes on committing. No client is told of success, and no
//! replica gets a copy of those commits.

use super::hosts::limit_files;
use super::stalled_commits::protected_shard;
use crate::harness::cluster::connect;
use crate::harness::wait::eventually;
use crate::operation::shardctl::{ctl_ok, json};
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

const OBJECTS: [&str; 7] = [
    "USE d",
    "CREATE TABLE attempts (n INT)",
    "CREATE SEQUENCE numbers NOCACHE",
    "CREATE TRIGGER counting BEFORE INSERT ON t FOR EACH ROW INSERT INTO attempts VALUES (1)",
    "CREATE FUNCTION counted () RETURNS INT DETERMINISTIC \
     BEGIN INSERT INTO attempts VALUES (2); RETURN 1; END",
    "CREATE PROCEDURE reopening () BEGIN INSERT INTO attempts VALUES (3); START TRANSACTION; END",
    "INSERT INTO t VALUES (1)",
];

/// Most of these report no affected row.
const WRITES: [&str; 9] = [
    "INSERT INTO t VALUES (2)",
    "INSERT INTO t VALUES (3) RETURNING id",
    "INSERT IGNORE INTO t VALUES (1)",
    "BEGIN; INSERT INTO t VALUES (4); COMMIT",
    "SELECT counted()",
    "SET @n = counted()",
    "SELECT NEXTVAL(numbers)",
    "CALL reopening()",
    "CREATE TABLE unlogged (id INT PRIMARY KEY)",
];

#[tokio::test]
async fn no_kind_of_write_is_acknowledged_or_copied() {
    let (cluster, mut client) = protected_shard("closed-binlog").await;
    run(&mut client, &OBJECTS).await;
    ctl_ok(
        &cluster,
        &["shard", "set", "s1", "--failover", "manual", "--yes"],
    );

    let mut primary = connect(cluster.shard_port).await;
    let pid_file: Option<String> = primary.query_first("SELECT @@pid_file").await.unwrap();
    let pid = std::fs::read_to_string(pid_file.unwrap()).unwrap();
    let pid = pid.trim().parse().unwrap();
    limit_files(pid, 3);
    primary.query_drop("FLUSH BINARY LOGS").await.unwrap_err();
    limit_files(pid, 1_024);

    for write in WRITES {
        let mut client = connect(cluster.port).await;
        let statements = Vec::from_iter(write.split("; "));
        let (last, before) = statements.split_last().unwrap();
        run(&mut client, &[&["USE d"], before].concat()).await;
        let error = client.query_drop(*last).await.expect_err(write).to_string();
        assert!(error.contains("closed its binlog"), "{write}: {error}");
    }
    run(&mut client, &["SELECT * FROM t"]).await;

    let rebuild = ["instance", "rebuild", "s1-2", "--force", "--yes"];
    ctl_ok(&cluster, &[&rebuild[..], &["--no-wait"]].concat());
    eventually("the rebuild waits for another primary", async || {
        let job = &json(&cluster, &["job", "list"])[0];
        job["progress"] == "waiting for a primary that writes its binlog"
    })
    .await;
    cluster.stop();
}
