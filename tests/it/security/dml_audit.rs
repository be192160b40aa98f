//! Auditing of DML by user and by table.

use super::logins::{PASSWORD, users};
use crate::harness::cluster::{connect_as, xa_cluster};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::harness::temp_dir::{TestDir, secret_file};
use crate::harness::wait::eventually;
use crate::operation::server_options::run;
use crate::operation::shardctl::ctl_at;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::path::Path;

/// Returns the DML events since the last call, as `user: text; tables; rows`. The DDL marks their end.
async fn new_events(c: &mut Conn, file: &Path) -> Vec<String> {
    run(c, &["DROP TABLE IF EXISTS end_of_events"]).await;
    let text = || std::fs::read_to_string(file).unwrap();
    let is_complete = |text: String| text.contains("end_of_events") && text.ends_with('\n');
    eventually("the events are written", async || is_complete(text())).await;
    let parse = |line: &str| serde_json::from_str::<Value>(line).unwrap();
    let events = Vec::from_iter(text().lines().map(parse).filter(|e| e["event"] == "dml"));
    std::fs::write(file, "").unwrap();
    let show = |e: &Value| {
        let user = &e["user"];
        let text = &e["text"];
        let dml = &e["dml"];
        format!("{user}: {text}; {}; {}", dml["tables"], dml["rows"]).replace('"', "")
    };
    events.iter().map(show).collect()
}

#[tokio::test]
async fn dml_is_audited_by_table_and_by_user() {
    let dir = TestDir::new("dml-audit");
    let file = dir.join("audit.log");
    let token = secret_file(&dir, "token", "a-token-for-the-settings");
    let env = [
        ("SHARDWRIGHT_AUDIT__FILE", file.to_str().unwrap()),
        ("SHARDWRIGHT_ADMIN__TOKEN_FILE", &token),
    ];
    let proxy =
        ProxyProcess::start_with_env("dml-audit", &servers_of(xa_cluster(), 2), &users(), &env);
    let set = |name, value| {
        ctl_at(
            proxy.admin,
            &["--token-file", &token, "settings", "set", name, value],
        )
    };
    let mut c = connect_as(proxy.port, "native", PASSWORD).await;
    let mut other = connect_as(proxy.port, "both", PASSWORD).await;
    run(
        &mut c,
        &[
            "CREATE DATABASE aud",
            "USE aud",
            "CREATE TABLE pay (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
            "CREATE TABLE one (id INT PRIMARY KEY)",
            "CREATE TABLE misc (id INT PRIMARY KEY)",
            "CREATE VIEW seen AS SELECT id FROM one",
            "PREPARE early FROM 'INSERT INTO one VALUES (7)'",
            "INSERT INTO pay VALUES (1, 1), (2, 2)",
        ],
    )
    .await;
    let prepared = c.prep("UPDATE pay SET v = ? WHERE id > 0").await.unwrap();
    assert_eq!(new_events(&mut c, &file).await, [""; 0]);

    assert!(set("audit_dml_tables", "pay").1.contains("db.table"));
    assert_eq!(set("audit_dml_tables", "aud.pay, aud.one").0, 0);
    c.exec_drop(&prepared, (4711,)).await.unwrap();
    run(
        &mut c,
        &[
            "SELECT * FROM pay",
            "INSERT INTO misc VALUES (1)",
            "EXECUTE early",
            "EXECUTE IMMEDIATE 'DELETE FROM pay WHERE id = 2'",
            "DELETE FROM seen WHERE id = 7",
        ],
    )
    .await;
    let expected = [
        "native: UPDATE pay SET v = ? WHERE id > ?; [aud.pay]; 2",
        "native: INSERT INTO one VALUES (?); [aud.one]; 1",
        "native: DELETE FROM pay WHERE id = ?; [aud.pay]; 1",
        "native: DELETE FROM seen WHERE id = ?; [aud.one,aud.seen]; 1",
    ];
    assert_eq!(new_events(&mut c, &file).await, expected);

    for (name, value) in [
        ("audit_dml_tables", ""),
        ("audit_dml_users", "both"),
        ("audit_dml_statements", "all"),
        ("audit_dml_literals", "on"),
    ] {
        assert_eq!(set(name, value).0, 0, "{name}");
    }
    let read = "SELECT v FROM aud.pay WHERE v = 4711";
    run(&mut other, &[read, "SELECT 1"]).await;
    run(&mut c, &[read, "DELETE FROM pay WHERE id = 1"]).await;
    let expected = [format!("both: {read}; [aud.pay]; 1")];
    assert_eq!(new_events(&mut c, &file).await, expected);
    run(&mut c, &["DROP DATABASE aud"]).await;
}
