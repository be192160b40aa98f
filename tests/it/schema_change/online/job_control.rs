//! Postponing, cancelling and rolling back an online rebuild, and waiting for a table that is in use.

use super::{job_when, set_up, spawn, types_on_shards};
use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::wait::{eventually, processlist, within_deadline};
use crate::operation::shardctl::{ctl_ok, refused};
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;

const POSTPONE: &str = "SET shardwright_online_ddl = postpone";
const WIDEN: &str = "ALTER TABLE d.t MODIFY v BIGINT";

async fn until_ready(cluster: &Cluster) -> String {
    job_when(cluster, "the job is ready", |job| {
        job["stage"] == "ready for cutover"
    })
    .await
}

async fn values(c: &mut Conn) -> Vec<u64> {
    c.query("SELECT v FROM t ORDER BY id").await.unwrap()
}

async fn kill_and_cancel_leave_the_table_alone(cluster: &Cluster, c: &mut Conn) {
    let alter = spawn(cluster.port, &[POSTPONE, WIDEN]);
    until_ready(cluster).await;
    let sessions = processlist(c).await;
    let session = sessions
        .iter()
        .find(|s| s.1.as_deref() == Some(WIDEN))
        .unwrap();
    run(c, &[&format!("KILL QUERY {}", session.0)]).await;
    assert_eq!(alter.await.unwrap(), Err(1317));
    job_when(cluster, "the job is gone", Value::is_null).await;

    let alter = spawn(cluster.port, &[POSTPONE, WIDEN]);
    ctl_ok(
        cluster,
        &[
            "reshard",
            "cancel",
            "--no-wait",
            &until_ready(cluster).await,
        ],
    );
    assert_eq!(alter.await.unwrap(), Err(1105));
    assert_eq!(types_on_shards(cluster, "t", "v").await, ["int", "int"]);
}

async fn a_late_row_that_does_not_fit_ends_the_job(cluster: &Cluster, c: &mut Conn) {
    let alter = spawn(
        cluster.port,
        &[POSTPONE, "ALTER TABLE d.t MODIFY v TINYINT"],
    );
    until_ready(cluster).await;
    run(c, &["UPDATE t SET v = 1000 WHERE id = 4"]).await;
    assert_eq!(alter.await.unwrap(), Err(1264));
    assert_eq!(types_on_shards(cluster, "t", "v").await, ["int", "int"]);
}

async fn a_rollback_keeps_later_writes(cluster: &Cluster, c: &mut Conn) {
    let alter = spawn(cluster.port, &[POSTPONE, WIDEN]);
    let job = until_ready(cluster).await;
    let mut older = connect(cluster.port).await;
    run(&mut older, &["BEGIN", "INSERT INTO d.other VALUES (1)"]).await;
    run(c, &["UPDATE t SET v = 10 WHERE id = 1"]).await;
    ctl_ok(cluster, &["reshard", "cutover", "--no-wait", &job]);
    assert_eq!(alter.await.unwrap(), Ok(()));
    assert_eq!(
        types_on_shards(cluster, "t", "v").await,
        ["bigint", "bigint"]
    );
    // Its snapshot may predate the new table, which matters to reads only.
    run(&mut older, &["UPDATE d.t SET v = 20 WHERE id = 2"]).await;
    assert_eq!(error_of(&mut older, "SELECT * FROM d.t").await.0, 1412);
    run(
        &mut older,
        &["ROLLBACK", "UPDATE d.t SET v = 20 WHERE id = 2"],
    )
    .await;
    ctl_ok(cluster, &["reshard", "rollback", "--no-wait", &job]);
    job_when(cluster, "the job is gone", Value::is_null).await;
    assert_eq!(types_on_shards(cluster, "t", "v").await, ["int", "int"]);
    assert_eq!(values(c).await, [10, 20, 3, 1000]);
}

async fn a_value_that_does_not_fit_prevents_the_rollback(cluster: &Cluster, c: &mut Conn) {
    let widen = "ALTER TABLE t MODIFY v BIGINT, MODIFY body MEDIUMTEXT";
    run(
        c,
        &[widen, "UPDATE t SET body = REPEAT('x', 70000) WHERE id = 3"],
    )
    .await;
    let is_final = |job: &Value| job["stage"] == "done; rollback is not possible";
    let job = job_when(cluster, "the old table is given up", is_final).await;
    refused(cluster, &["reshard", "rollback", &job], "primary key (3)");
    // The open window blocks no further change.
    run(c, &["ALTER TABLE t ADD w INT"]).await;
    assert_eq!(values(c).await, [10, 20, 3, 1000]);
}

async fn statements_pass_an_alter_that_waits(cluster: &Cluster, c: &mut Conn) {
    cluster.set("online_ddl_pause_ms_max", "200");
    let mut idle = connect(cluster.port).await;
    run(&mut idle, &["BEGIN", "SELECT * FROM d.t"]).await;
    let alter = spawn(cluster.port, &["ALTER TABLE d.t ADD x INT"]);
    eventually("the job has started", async || {
        !c.query::<mysql_async::Row, _>("SHOW DDL JOBS")
            .await
            .unwrap()
            .is_empty()
    })
    .await;
    for _ in 0..20 {
        within_deadline("a write", run(c, &["UPDATE t SET w = 1 WHERE id > 0"])).await;
    }
    assert!(!alter.is_finished());
    run(&mut idle, &["SELECT * FROM d.t", "COMMIT"]).await;
    assert_eq!(alter.await.unwrap(), Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rebuilds_are_postponed_cancelled_and_rolled_back() {
    let cluster = Cluster::start("online-control", 2, &[]);
    let mut c = set_up(&cluster).await;
    run(
        &mut c,
        &[
            "CREATE TABLE t (id INT PRIMARY KEY, v INT, body TEXT) SHARD BY HASH (id)",
            "CREATE TABLE other (id INT PRIMARY KEY) SHARD BY HASH (id)",
            "INSERT INTO t (id, v) VALUES (1, 1), (2, 2), (3, 3), (4, 4)",
        ],
    )
    .await;
    kill_and_cancel_leave_the_table_alone(&cluster, &mut c).await;
    a_late_row_that_does_not_fit_ends_the_job(&cluster, &mut c).await;
    a_rollback_keeps_later_writes(&cluster, &mut c).await;
    a_value_that_does_not_fit_prevents_the_rollback(&cluster, &mut c).await;
    statements_pass_an_alter_that_waits(&cluster, &mut c).await;
    cluster.stop();
}
