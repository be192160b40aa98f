//! PostgreSQL shards over TLS, with MySQL as the dialect shard and in its default collation.

use super::{MySql, shard};
use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::configured::ProxyProcess;
use crate::harness::temp_dir::TestDir;
use crate::harness::tier::by_tier;
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_at;
use crate::postgres::comparison::compare;
use crate::postgres::tls_server::TlsServer;
use crate::postgres::{placed, shown};
use crate::query::corpus::checker::assert_none;
use crate::query::random::{self, Rng};
use crate::schema_change::stored_objects::run;
use crate::security::logins::{PASSWORD, users};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Equal, expanding, ignorable and implicitly weighted characters, and parts of contractions.
const CHARACTERS: &str =
    "aAáａsSßæe _%％\t\u{1}\u{301}ий\u{306}l·一⼀龍가\u{1100}\u{1161}😀\u{30000}\u{10ffff}ﷺ";

async fn strings_compare_alike(mut ours: Conn, mut theirs: Conn) {
    let create =
        "CREATE TABLE t (id INT PRIMARY KEY, s VARCHAR(9), email VARCHAR(255) UNIQUE, KEY (s))";
    run(
        &mut ours,
        &["CREATE DATABASE uca DEFAULT SHARD pg1", "USE uca", create],
    )
    .await;
    run(&mut theirs, &["CREATE DATABASE uca", "USE uca", create]).await;
    let mut rng = Rng::new(1);
    let characters = Vec::from_iter(CHARACTERS.chars());
    let mut string = || String::from_iter((0..rng.below(4)).map(|_| *rng.pick(&characters)));
    let rows = Vec::from_iter((0..500).map(|id| format!("({id}, '{}', 'é{id}')", string())));
    let mut all = vec![
        "SET NAMES utf8mb4".to_string(),
        format!("INSERT INTO t VALUES {}", rows.join(", ")),
        "SELECT id FROM t ORDER BY s, id".to_string(),
        "SELECT COUNT(DISTINCT s) FROM t".to_string(),
    ];
    for operator in ["=", "<", "LIKE"].repeat(40) {
        let operand = string() + if operator == "LIKE" { "%" } else { "" };
        // With an index, MySQL itself misses rows that LIKE matches.
        let table = if operator == "LIKE" {
            "t IGNORE INDEX (s)"
        } else {
            "t"
        };
        all.push(format!(
            "SELECT id FROM {table} WHERE s {operator} '{operand}' ORDER BY id"
        ));
    }
    for sql in &all {
        assert_eq!(
            shown(&mut ours, sql).await,
            shown(&mut theirs, sql).await,
            "{sql}"
        );
    }
    let explained = shown(
        &mut ours,
        "EXPLAIN SHARD SELECT id FROM t WHERE s LIKE 'a%' OR email = 'b'",
    )
    .await;
    assert!(explained.contains("postgresql sql"), "{explained}");
    assert_eq!(
        error_of(&mut ours, "INSERT INTO t VALUES (-1, '', 'E7')")
            .await
            .0,
        1062
    );
    let twice = "SELECT id FROM t WHERE id > (SELECT AVG(id) FROM t)";
    assert_eq!(
        error_of(&mut ours, twice).await.0,
        crate::postgres::NOT_ON_POSTGRES
    );
    run(&mut ours, &["INSERT INTO t VALUES (-1, '', 'E7 ')"]).await;
}

#[tokio::test]
async fn results_match_a_single_mysql_server() {
    let dir = TestDir::new("mysql-postgres");
    // The build from conda-forge defaults to utf8mb3, unlike Oracle's.
    let options = [
        "--transaction-isolation=READ-COMMITTED",
        "--gtid-mode=ON",
        "--enforce-gtid-consistency=ON",
        "--character-set-server=utf8mb4",
        "--collation-server=utf8mb4_0900_ai_ci",
    ];
    let dialect = MySql::start(&dir, &options).await;
    let plain = MySql::start(&dir, &options).await;
    let server = TlsServer::start(&dir).await;
    let configuration = users() + &server.configuration();
    let token = dir.join("token").display().to_string();
    meta_client::token::read_or_create(token.as_ref()).unwrap();
    let open = [("SHARDWRIGHT_ADMIN__TOKEN_FILE", &*token)];
    let proxy = ProxyProcess::start_with_env(
        "mysql-postgres-proxy",
        &[shard(&dialect)],
        &configuration,
        &open,
    );
    let ctl = |args: &[&str]| ctl_at(proxy.admin, &[&["--token-file", &token], args].concat());
    let ours = || connect_as(proxy.port, "sha2", PASSWORD);
    let theirs = || connect(plain.port);
    run(&mut ours().await, &["CREATE DATABASE first"]).await;
    let add = |host: &str| {
        let address = format!("{host}:{}", server.port);
        ctl(&[
            "shard", "add", "pg1", &address, "--engine", "postgres", "--yes",
        ])
    };
    let (code, text) = add("127.0.0.1");
    assert!(code != 0 && text.contains("certificate"), "{text}");
    let (code, text) = add("localhost");
    assert_eq!(code, 0, "{text}");
    let mut c = ours().await;
    eventually("pg1 is usable", async || {
        let sql = "CREATE TABLE IF NOT EXISTS first.t (id INT PRIMARY KEY) SHARD BY SINGLE ON pg1";
        c.query_drop(sql).await.is_ok()
    })
    .await;

    strings_compare_alike(ours().await, theirs().await).await;
    let on_one = |sql: &str| placed(sql).replace("pg2", "s1");
    let mut violations = Vec::new();
    for name in by_tier(&["postgres"][..], &["postgres", "single_shard", "writes"]) {
        violations.extend(compare(name, ours().await, theirs().await, on_one).await);
    }
    assert_none(&violations);
    let mut tally = random::Tally::default();
    for seed in random::seeds_or(by_tier(0..0, 6..9)) {
        tally += random::compare_placed("on_pg_random", seed, ours().await, theirs().await, on_one)
            .await;
    }
    tally.check_refusals(10);
    let location = dir.join("backups").display().to_string();
    let (code, text) = ctl(&["backup", "create", "--to", &location]);
    assert_eq!(code, 0, "{text}");
}
