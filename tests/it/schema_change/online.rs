//! Online schema changes: ALTER TABLE gives the results of a single server, without disturbing applications.

pub mod conversions;
mod faults;
mod job_control;
mod transfers;

use crate::harness::cluster::{Cluster, connect};
use crate::harness::configured::servers_of;
use crate::harness::wait::eventually;
use crate::operation::shardctl::json;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use tokio::task::JoinHandle;

/// Makes every table count as large, and connects to a new database `d`.
async fn set_up(cluster: &Cluster) -> Conn {
    cluster.set("online_ddl_rows_min", "0");
    // On a busy machine, a debug build may never manage a cutover in the default second.
    cluster.set("online_ddl_pause_ms_max", "5000");
    let mut c = connect(cluster.port).await;
    run(&mut c, &["CREATE DATABASE d", "USE d"]).await;
    c
}

/// Runs statements in a session of their own. The result is the code of the first error.
fn spawn(port: u16, statements: &[&str]) -> JoinHandle<Result<(), u16>> {
    let statements = Vec::from_iter(statements.iter().map(|sql| sql.to_string()));
    tokio::spawn(async move {
        let mut c = connect(port).await;
        for sql in statements {
            c.query_drop(sql).await.map_err(|e| match e {
                mysql_async::Error::Server(e) => e.code,
                _ => 2013,
            })?;
        }
        Ok(())
    })
}

/// Waits until the first resharding job meets a condition, and returns its id.
async fn job_when(cluster: &Cluster, what: &str, holds: impl Fn(&Value) -> bool) -> String {
    let mut job = Value::Null;
    eventually(what, async || {
        job = json(cluster, &["reshard", "status"])[0].clone();
        holds(&job)
    })
    .await;
    job["job"].to_string()
}

/// Returns the type that a column of a table in `d` has on each of two shards.
async fn types_on_shards(cluster: &Cluster, table: &str, column: &str) -> Vec<String> {
    let sql = format!(
        "SELECT DATA_TYPE FROM information_schema.COLUMNS \
         WHERE TABLE_SCHEMA = 'd' AND TABLE_NAME = '{table}' AND COLUMN_NAME = '{column}'"
    );
    let mut types = Vec::new();
    for server in servers_of(cluster, 2) {
        types.extend(
            connect(server.port)
                .await
                .query::<String, _>(&sql)
                .await
                .unwrap(),
        );
    }
    types
}
