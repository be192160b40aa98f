//! PostgreSQL shards, beside a MariaDB shard.

mod backups;
mod commit_faults;
pub mod comparison;
mod failover;
mod resharding;
mod schema_changes;
mod sessions;
pub mod tls_server;

use crate::harness::cluster::{Cluster, connect};
use crate::harness::module_cluster::ModuleCluster;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::process::Command;
use std::sync::Arc;

/// The code of a refusal by a PostgreSQL shard.
pub const NOT_ON_POSTGRES: u16 = 1178;

/// The clause that [`placed`] appends to CREATE DATABASE. A plain server does not accept it.
pub const ON_PG1: &str = " DEFAULT SHARD pg1";

/// A cluster with the shards s1, pg1 and pg2.
fn shared() -> Arc<Cluster> {
    static CLUSTER: ModuleCluster =
        ModuleCluster::new(|| Cluster::start("postgres", 1, &["--postgres", "2"]));
    CLUSTER.get()
}

/// Creates a database whose unsharded tables are on pg1, and connects to it.
async fn database(cluster: &Cluster, name: &str) -> Conn {
    let mut c = connect(cluster.port).await;
    run(
        &mut c,
        &[
            &format!("CREATE DATABASE {name} DEFAULT SHARD pg1"),
            &format!("USE {name}"),
        ],
    )
    .await;
    c
}

/// Rewrites a statement for the shards s1 and s2 so that its tables are on pg1 and pg2 instead.
pub fn placed(sql: &str) -> String {
    let lower = sql.to_ascii_lowercase();
    if lower.starts_with("create database") {
        return format!("{sql}{ON_PG1}");
    }
    let Some(at) = lower.find("shard by").or(lower.find("sharding rule")) else {
        return sql.to_string();
    };
    let mut rule = sql[at..]
        .replace("on s1", "on pg1")
        .replace("on s2", "on pg2");
    let hash = rule
        .to_ascii_lowercase()
        .find("hash")
        .and_then(|start| Some(start + rule[start..].find(')')? + 1));
    if let Some(end) = hash.filter(|end| !rule[*end..].to_ascii_lowercase().starts_with(" with")) {
        rule.insert_str(end, " on (pg1, pg2)");
    }
    format!("{}{rule}", &sql[..at])
}

/// Asserts that an unsharded table of the session's database is stored on PostgreSQL.
pub async fn assert_default_is_postgres(c: &mut Conn) {
    run(c, &["CREATE TABLE placement (id INT)"]).await;
    let plan = shown(c, "EXPLAIN SHARD SELECT id FROM placement").await;
    assert!(plan.contains("postgresql sql"), "{plan}");
    run(c, &["DROP TABLE placement"]).await;
}

fn port_of(cluster: &Cluster, shard: &str) -> u16 {
    let text = std::fs::read_to_string(cluster.dir.join(format!("postgres/{shard}/port")));
    text.unwrap().parse().unwrap()
}

/// Prepares a client program of PostgreSQL, logged in to the server at `port` as its superuser.
fn client(cluster: &Cluster, port: u16, program: &str) -> Command {
    let password = std::fs::read_to_string(cluster.dir.join("postgres_password")).unwrap();
    let mut command = Command::new(program);
    command.envs([
        ("PGHOST", "127.0.0.1"),
        ("PGUSER", "postgres"),
        ("PGDATABASE", "shardwright"),
    ]);
    command
        .env("PGPASSWORD", password.trim())
        .env("PGPORT", port.to_string());
    command
}

/// Runs a statement on the server at `port`, and returns its output; `None` if it fails.
fn psql_at(cluster: &Cluster, port: u16, sql: &str) -> Option<String> {
    let out = client(cluster, port, "psql")
        .args(["-XqAt", "-c", sql])
        .output()
        .unwrap();
    out.status
        .success()
        .then(|| String::from_utf8_lossy(&out.stdout).trim().to_string())
}

/// Runs a statement on a shard's server, and returns its output.
fn psql(cluster: &Cluster, shard: &str, sql: &str) -> String {
    psql_at(cluster, port_of(cluster, shard), sql).unwrap_or_else(|| panic!("{shard}: {sql}"))
}

/// Returns the rows of a query, with commas between values and semicolons between rows.
pub async fn shown(c: &mut Conn, sql: &str) -> String {
    let rows: Vec<mysql_async::Row> = c.query(sql).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    let value = |value: &mysql_async::Value| value.as_sql(true).trim_matches('\'').to_string();
    let row = |row: mysql_async::Row| Vec::from_iter(row.unwrap().iter().map(value)).join(",");
    Vec::from_iter(rows.into_iter().map(row)).join(";")
}
