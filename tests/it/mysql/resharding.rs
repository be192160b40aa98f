//! MySQL-specific aspects of resharding: locks, CHECK constraint names and binlog options.

use super::{MySql, shard};
use crate::harness::cluster::{connect, connect_as};
use crate::harness::configured::{ProxyProcess, Server};
use crate::reshard::backfill_locks;
use crate::reshard::constraint_names;
use crate::reshard::constraint_names::{Ctl, job_when};
use crate::reshard::row_move::key_types;
use crate::security::logins::{PASSWORD, users};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;

fn refused(ctl: Ctl<'_>, args: &[&str], why: &str) {
    let (code, output) = ctl(args);
    assert!(code != 0 && output.contains(why), "{output}");
}

async fn named_checks_move_with_their_tables(c: &mut Conn, ctl: Ctl<'_>) {
    for database in ["n1", "n2"] {
        let sql = format!(
            "CREATE DATABASE {database}; CREATE TABLE {database}.t (k INT PRIMARY KEY, \
             CONSTRAINT small CHECK (k < 9)) SHARD BY SINGLE ON s1"
        );
        c.query_drop(sql).await.unwrap();
    }
    let show = "SHOW CREATE TABLE n1.t";
    let before: Option<(String, String)> = c.query_first(show).await.unwrap();
    c.query_drop("INSERT INTO n1.t VALUES (1), (2), (3), (4)")
        .await
        .unwrap();
    // The second rule leaves s1 without rows, so that its tables pass through transit names.
    for rule in ["HASH (k) ON (s1, s2)", "HASH (k) ON (s2)"] {
        let [one, two] = ["n1.t", "n2.t"].map(|table| ["--rule", table, rule]);
        for end in ["rollback", "finish"] {
            let (code, output) = ctl(&[&["start", "--auto"], &one[..], &two].concat());
            assert_eq!(code, 0, "{output}");
            let job = job_when(ctl, |j| !j.is_null());
            let (code, output) = ctl(&[end, &job, "--yes"]);
            assert_eq!(code, 0, "{output}");
            job_when(ctl, Value::is_null);
        }
    }
    // With LOCK = NONE, only an online rebuild could run this.
    let online = "ALTER TABLE n1.t MODIFY k BIGINT, LOCK = NONE";
    assert!(c.query_drop(online).await.is_err());
    let after: Option<(String, String)> = c.query_first(show).await.unwrap();
    let check = "CONSTRAINT `small` CHECK ((`k` < 9))";
    assert!(before.unwrap().1.contains(check) && after.unwrap().1.contains(check));
    assert_eq!(
        c.query_first("SELECT SUM(k) FROM n1.t").await.unwrap(),
        Some(10)
    );
    let refused = c.query_drop("INSERT INTO n2.t VALUES (9)").await;
    assert!(refused.unwrap_err().to_string().contains("'small'"));
}

async fn binlog_must_be_readable(c: &mut Conn, [s1, s2]: [&mut Conn; 2], ctl: Ctl<'_>) {
    let sql = "CREATE DATABASE j; CREATE TABLE j.t (k INT PRIMARY KEY) SHARD BY SINGLE ON s1; \
        CREATE TABLE j.other (k INT PRIMARY KEY, j JSON) SHARD BY SINGLE ON s1; \
        INSERT INTO j.other VALUES (1, JSON_ARRAY(1, REPEAT('x', 999)))";
    c.query_drop(sql).await.unwrap();
    let start = ["start", "--rule", "j.t", "SINGLE ON s2"];
    let options = |to| format!("SET GLOBAL binlog_row_value_options = '{to}'");
    s1.query_drop(options("PARTIAL_JSON")).await.unwrap();
    refused(
        ctl,
        &start,
        "binlog_row_value_options is PARTIAL_JSON on s1",
    );
    s1.query_drop(options("")).await.unwrap();
    assert_eq!(ctl(&start).0, 0);
    let sql = "SET binlog_row_value_options = 'PARTIAL_JSON'; UPDATE j.other SET j = JSON_SET(j, '$[0]', 2)";
    s1.query_drop(sql).await.unwrap();
    let job = job_when(ctl, |j| !j.is_null());
    assert_eq!(ctl(&["cutover", "--no-wait", &job]).0, 0);
    job_when(ctl, |j| j["phase"] == "cut_over");

    let sql = "CREATE TABLE j.own (v TEXT); SET binlog_transaction_compression = ON; \
        INSERT INTO j.own VALUES (REPEAT('x', 9999))";
    s2.query_drop(sql).await.unwrap();
    job_when(ctl, |j| j["stage"] == "done; rollback is not possible");
    refused(ctl, &["rollback", &job], "binlog_transaction_compression");
    assert_eq!(ctl(&["finish", "--no-wait", &job, "--yes"]).0, 0);
    job_when(ctl, Value::is_null);
}

#[tokio::test]
async fn online_rebuilds_agree_with_a_single_mysql_server() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-rebuilds");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let shards: Vec<Server> = servers.iter().map(shard).collect();
    let token = dir.join("token");
    meta_client::token::read_or_create(&token).unwrap();
    let token = token.to_str().unwrap();
    let open = [("SHARDWRIGHT_ADMIN__TOKEN_FILE", token)];
    let proxy = ProxyProcess::start_with_env("mysql-rebuilds-proxy", &shards, &users(), &open);
    for (name, value) in [
        ("online_ddl_rows_min", "0"),
        ("online_ddl_pause_ms_max", "5000"),
    ] {
        let set = ["settings", "set", name, value, "--token-file", token];
        assert_eq!(crate::operation::shardctl::ctl_at(proxy.admin, &set).0, 0);
    }
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    let mut single = connect(servers[0].port).await;
    c.query_drop("CREATE DATABASE d; USE d").await.unwrap();
    single
        .query_drop("CREATE DATABASE single; USE single")
        .await
        .unwrap();
    crate::schema_change::online::conversions::agree_with_a_single_server(&mut c, &mut single)
        .await;
}

#[tokio::test]
async fn resharding_on_mysql_disturbs_no_client_or_is_refused() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-moves");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let shards: Vec<Server> = servers.iter().map(shard).collect();
    let token = dir.join("token");
    meta_client::token::read_or_create(&token).unwrap();
    let token = token.to_str().unwrap();
    let open = [("SHARDWRIGHT_ADMIN__TOKEN_FILE", token)];
    let proxy = ProxyProcess::start_with_env("mysql-moves-proxy", &shards, &users(), &open);
    let ctl = |args: &[&str]| {
        let all = [&["reshard"], args, &["--token-file", token]].concat();
        crate::operation::shardctl::ctl_at(proxy.admin, &all)
    };
    let ours = || connect_as(proxy.port, "sha2", PASSWORD);
    let mut a = ours().await;
    let mut b = ours().await;
    let mut s1 = connect(servers[0].port).await;
    let mut s2 = connect(servers[1].port).await;
    backfill_locks::check_writers_are_not_blocked([&mut a, &mut b], &ctl).await;
    constraint_names::check_constraint_names_survive(&mut a, &ctl).await;
    named_checks_move_with_their_tables(&mut b, &ctl).await;
    key_types::check_placement(&mut a, &mut s2, &ctl).await;
    binlog_must_be_readable(&mut b, [&mut s1, &mut s2], &ctl).await;
}
