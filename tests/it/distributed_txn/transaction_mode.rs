//! The cluster's transaction mode: what selects it, and how clients fare when it is `compensating`.

use crate::client_protocol::malformed_packets::Raw;
use crate::harness::cluster::{Cluster, connect, effective_mode, error_of, plain, shared};
use crate::harness::wait::eventually;
use crate::operation::shardctl::{ctl_at, json};
use crate::query::compare::Pair;
use crate::query::corpus::Corpus;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

async fn select_mode(cluster: &Cluster, mode: &str) {
    cluster.set("transaction_mode", mode);
    let mut c = connect(cluster.port).await;
    eventually("the mode is in effect", async || {
        effective_mode(&mut c).await == mode
    })
    .await;
}

/// After COM_REGISTER_SLAVE the server counts the connection as a replica for as long as it stays open.
fn register_as_replica(port: u16) -> Raw {
    let mut replica = Raw::log_in_at(port);
    let mut request = vec![0x15];
    request.extend(u32::from(port).to_le_bytes());
    // Empty host, user and password; then the port, the rank and the primary's server id.
    request.extend([0; 3 + 2 + 4 + 4]);
    replica.send(0, &request);
    assert_eq!(replica.read().unwrap()[0], 0);
    replica
}

async fn create_accounts(c: &mut Conn, name: &str) {
    let create = format!(
        "CREATE TABLE {name} (id INT PRIMARY KEY, v INT) SHARD BY RANGE (id) \
         (PARTITION low VALUES LESS THAN (100) ON s1, PARTITION high VALUES LESS THAN (MAXVALUE) ON s2)"
    );
    run(c, &[&create]).await;
}

/// Runs concurrent transactions that read a table on both shards before any of them writes to it.
async fn first_transactions(cluster: &Cluster, table: &str, first_id: u32) {
    let mut sessions = Vec::new();
    for _ in 0..6 {
        let mut c = connect(cluster.port).await;
        run(&mut c, &["BEGIN", &format!("SELECT * FROM {table}")]).await;
        sessions.push(c);
    }
    let mut running = tokio::task::JoinSet::new();
    for (id, mut c) in (first_id..).zip(sessions) {
        let insert = format!("INSERT INTO {table} VALUES ({id}, 1), ({id} + 100, -1)");
        running.spawn(async move { run(&mut c, &[&insert, "COMMIT"]).await });
    }
    running.join_all().await;
}

/// Statements in order, each with the reason in its warning. The third word names the table.
const ANNOUNCED: [(&str, Option<&str>); 9] = [
    (
        "CREATE TABLE d.ordinary (period INT, b INT, CHECK (period < b))",
        None,
    ),
    (
        "CREATE TABLE d.files (id INT) ENGINE = MyISAM",
        Some("MyISAM"),
    ),
    ("CREATE TABLE IF NOT EXISTS d.files (id INT)", None),
    (
        "CREATE TABLE d.history (id INT) WITH SYSTEM VERSIONING",
        Some("system-versioned"),
    ),
    (
        "CREATE TABLE d.similar LIKE d.history",
        Some("system-versioned"),
    ),
    (
        "CREATE TABLE d.stays (s DATE, e DATE) SHARD BY SINGLE ON s2",
        None,
    ),
    (
        "ALTER TABLE d.stays ADD PERIOD FOR p (s, e)",
        Some("a period"),
    ),
    (
        "CREATE TABLE d.hours (t TIMESTAMP NULL, g INT AS (HOUR(t)), KEY (g))",
        Some("column g"),
    ),
    (
        "CREATE TABLE d.tree (id INT KEY, up INT, FOREIGN KEY (up) REFERENCES d.tree (id) ON DELETE CASCADE)",
        Some("cycle"),
    ),
];

async fn restricted_tables_are_announced(cluster: &Cluster, c: &mut Conn) {
    for (sql, why) in ANNOUNCED {
        run(c, &[sql]).await;
        let warnings: Vec<(String, u16, String)> = c.query("SHOW WARNINGS").await.unwrap();
        let warning = warnings.iter().find(|w| w.2.contains("compensating"));
        match (warning, why) {
            (None, None) => {}
            (Some((_, _, text)), Some(why)) if text.contains(why) => {}
            _ => panic!("{sql}: {warnings:?}"),
        }
    }
    let (_, report) = ctl_at(cluster.admin, &["inspect", "--markdown"]);
    for (sql, why) in ANNOUNCED {
        let Some(why) = why else { continue };
        let table = sql.split(' ').nth(2).unwrap();
        let is_listed = report
            .lines()
            .any(|line| line.contains(table) && line.contains(why));
        assert!(is_listed, "{table}: {report}");
    }
    assert!(!report.contains("changes to d.ordinary"), "{report}");
}

#[tokio::test]
async fn the_shared_cluster_compensates() {
    let mut c = connect(shared().port).await;
    assert_eq!(effective_mode(&mut c).await, "compensating");
}

#[tokio::test]
async fn replica_in_the_catalog_selects_compensation_and_refuses_xa() {
    let cluster = Cluster::start("mode-replicas", 2, &["--replicas", "1"]);
    let mut c = connect(cluster.port).await;
    assert_eq!(effective_mode(&mut c).await, "compensating");
    run(&mut c, &["CREATE DATABASE d"]).await;
    create_accounts(&mut c, "d.t").await;
    first_transactions(&cluster, "d.t", 1).await;
    restricted_tables_are_announced(&cluster, &mut c).await;

    let (code, text) = error_of(&mut c, "SET shardwright_transaction_mode = xa").await;
    assert!(code == 1235 && text.contains("xa_with_replicas"), "{text}");
    select_mode(&cluster, "xa").await;
    let (code, text) = error_of(&mut c, "UPDATE d.t SET v = 0 WHERE v <> 0").await;
    assert!(code == 1235 && text.contains("xa_with_replicas"), "{text}");
    cluster.stop();
}

#[tokio::test]
async fn only_the_setting_changes_the_mode_and_first_transactions_succeed() {
    let cluster = Cluster::start("mode-setting", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(&mut c, &["CREATE DATABASE d"]).await;
    create_accounts(&mut c, "d.old").await;
    let replica = register_as_replica(cluster.shard_port);
    let report = json(&cluster, &["inspect"]).to_string();
    assert!(report.contains("XA can stop it"), "{report}");
    assert_eq!(effective_mode(&mut c).await, "xa");
    drop(replica);

    select_mode(&cluster, "compensating").await;
    let report = json(&cluster, &["inspect"]).to_string();
    assert!(report.contains("mode is compensating"), "{report}");
    for server in crate::harness::configured::servers_of(&cluster, 2) {
        let mut shard = connect(server.port).await;
        let logs = "SELECT COUNT(*) FROM shardwright_sys.imaged";
        let is_set_up = async || shard.query_first(logs).await.unwrap() == Some(1);
        eventually("the existing table has an undo log", is_set_up).await;
    }
    first_transactions(&cluster, "d.old", 1).await;
    create_accounts(&mut c, "d.new").await;
    first_transactions(&cluster, "d.new", 1).await;
    run(&mut c, &["ALTER TABLE d.new MODIFY v BIGINT"]).await;
    first_transactions(&cluster, "d.new", 11).await;
    drop(c);
    let cluster = cluster.restart(2, &[]);
    first_transactions(&cluster, "d.new", 21).await;
    cluster.stop();
}

/// These corpora have statements that the shared cluster's mode refuses.
#[tokio::test]
async fn statements_that_need_mode_xa_agree_with_a_single_server() {
    let cluster = Cluster::start("mode-compare", 2, &[]);
    select_mode(&cluster, "xa").await;
    for name in ["ordered_dml", "schema_changes"] {
        let ours = connect(cluster.port).await;
        let theirs = connect(plain().shard_port).await;
        let mut pair = Pair::between(ours, theirs, &format!("xa_{name}")).await;
        let rename = |sql: &str| sql.replace(&format!(" {name}."), &format!(" xa_{name}."));
        pair.run(&Corpus::file(name).map(rename)).await;
        pair.check(15);
    }
    cluster.stop();
}
