//! Characters that SHOW CREATE TABLE cannot display are preserved wherever a table is recreated from its
//! definition.

use super::run;
use crate::harness::cluster::{Cluster, connect, error_of};
use crate::operation::shardctl::{ctl_ok, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const COLUMNS: &str = "(id INT PRIMARY KEY, e ENUM('a😀', 'b?', '😁') DEFAULT '😁', \
    s SET('😀', 'x', '😁') DEFAULT '😀,😁', v VARCHAR(9) DEFAULT 'x😀', b BINARY(3) DEFAULT x'ff00fe', \
    t TEXT DEFAULT ('t😀'), g VARCHAR(20) AS (CONCAT(v, '😀')), CHECK (v <> '😀'))";

/// Asserts that new rows get the original defaults, and the first ENUM value by its index.
async fn assert_definition_intact(c: &mut Conn, table: &str, computed: &str) {
    let insert = format!("INSERT INTO {table} (id, e) VALUES (50, DEFAULT), (51, 1), (52, 'b?')");
    run(c, &[&insert]).await;
    let sql = format!(
        "SELECT CONCAT_WS(' ', e, s, v, HEX(b), t, {computed}) FROM {table} WHERE id >= 50 ORDER BY id"
    );
    let rows: Vec<String> = c.query(sql).await.unwrap();
    let expected = ["😁", "a😀", "b?"].map(|e| format!("{e} 😀,😁 x😀 FF00FE t😀 x😀😀"));
    assert_eq!(rows, expected, "{table}");
    run(c, &[&format!("DELETE FROM {table} WHERE id >= 50")]).await;
}

/// Checks every operation that recreates a table from its definition. Requires shards s1 and s2; `start`
/// takes the arguments of `shardctl reshard start`.
pub async fn check_recreated_tables(c: &mut Conn, start: impl Fn(&[&str])) {
    let statements = [
        "SET NAMES utf8mb4",
        "CREATE DATABASE w COLLATE utf8mb4_bin",
        "USE w",
        &format!("CREATE TABLE one {COLUMNS} SHARD BY SINGLE ON s1"),
        "INSERT INTO one (id, e) VALUES (1, '😁'), (2, 'a😀'), (3, 'b?')",
        "CREATE TABLE many LIKE one SHARD BY HASH (id)",
        "INSERT INTO many (id, e) SELECT id + 1, e FROM one",
        "INSERT INTO many (id) SELECT MAX(a.id) + 1 FROM many a JOIN one b ON a.e = b.e",
        "CREATE VIEW seen AS SELECT id, e FROM many",
        "CREATE TABLE asked SELECT a.* FROM many a JOIN one b ON a.e = b.e",
        &format!("CREATE TEMPORARY TABLE mine {COLUMNS}"),
        "CREATE TABLE kept LIKE mine",
        "DROP TEMPORARY TABLE mine",
    ];
    run(c, &statements).await;
    for table in ["many", "seen"] {
        run(c, &["START TRANSACTION"]).await;
        let sql = format!(
            "SELECT a.id, a.e, a.e + 0 FROM {table} a JOIN one b ON a.e = b.e ORDER BY a.e, a.id"
        );
        let rows: Vec<(u32, String, f64)> = c.query(sql).await.unwrap();
        let rows: Vec<_> = rows
            .iter()
            .map(|(id, e, n)| format!("{id} {e} {n}"))
            .collect();
        assert_eq!(rows, ["3 a😀 1", "4 b? 2", "2 😁 3", "5 😁 3"], "{table}");
        run(c, &["COMMIT"]).await;
    }
    assert_definition_intact(c, "asked", "CONCAT(v, '😀')").await;
    start(&["--auto", "--rule", "w.one", "HASH (id)"]);
    for table in ["one", "many", "kept"] {
        assert_definition_intact(c, table, "g").await;
        let checked = format!("INSERT INTO {table} (id, v) VALUES (60, '😀')");
        let (code, text) = error_of(c, &checked).await;
        assert!([3819, 4025].contains(&code), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn characters_hidden_by_show_create_table_are_preserved() {
    let cluster = Cluster::start("reshard-unshown", 2, &[]);
    let mut c = connect(cluster.port).await;
    let start = |args: &[&str]| drop(ctl_ok(&cluster, &[&["reshard", "start"], args].concat()));
    check_recreated_tables(&mut c, start).await;
    let odd = [
        "CREATE TABLE blank (id INT PRIMARY KEY, s SET('', 'a')) SHARD BY SINGLE ON s1",
        "SET sql_mode = ''",
        "CREATE TABLE twice (id INT PRIMARY KEY, e ENUM('a', 'a')) SHARD BY SINGLE ON s1",
        "INSERT INTO twice VALUES (7, 2)",
    ];
    run(&mut c, &odd).await;
    let plan = ["reshard", "plan", "--rule", "w.blank", "SINGLE ON s2"];
    refused(&cluster, &plan, "has '' among the values");
    // In the shadow table, the value has the same string but a different ENUM index.
    start(&["--auto", "--no-wait", "--rule", "w.twice", "SINGLE ON s2"]);
    super::wait(&cluster, "the job reports the difference", |jobs| {
        let mut errors = jobs.iter().filter_map(|j| j["last_error"].as_str());
        errors.any(|t| t.contains("w.twice differ in the row (`id` = 7)"))
    });
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exact_definitions_are_cached_until_the_table_changes() {
    const ROUNDS: u64 = 40;
    let cluster = Cluster::start("unshown-kept", 2, &[]);
    let mut c = connect(cluster.port).await;
    let statements = [
        "SET NAMES utf8mb4",
        "CREATE DATABASE w COLLATE utf8mb4_bin",
        "USE w",
        "CREATE TABLE one (id INT AUTO_INCREMENT PRIMARY KEY, e ENUM('😀', '😁')) SHARD BY SINGLE ON s1",
        "CREATE TABLE many (id INT PRIMARY KEY, e ENUM('😀', '😁')) SHARD BY HASH (id)",
        "INSERT INTO many VALUES (1, '😀'), (2, '😁'), (3, '😁'), (4, '😁')",
        "CREATE VIEW seen AS SELECT id, e FROM many",
    ];
    run(&mut c, &statements).await;
    let number = async |c: &mut Conn, table: &str| {
        let sql =
            format!("SELECT a.e + 0 FROM {table} a JOIN one b ON a.e = b.e ORDER BY a.id LIMIT 1");
        c.query_first::<f64, _>(sql).await.unwrap().unwrap()
    };
    let numbers = async |c: &mut Conn| [number(c, "many").await, number(c, "seen").await];
    let mut shard = connect(cluster.shard_port).await;
    run(
        &mut shard,
        &["SET GLOBAL log_output = 'TABLE', GLOBAL general_log = 1"],
    )
    .await;
    for _ in 0..ROUNDS {
        // The next AUTO_INCREMENT value is part of SHOW CREATE TABLE, and must not invalidate the cache.
        run(&mut c, &["INSERT INTO one (e) VALUES ('😀')"]).await;
        assert_eq!(numbers(&mut c).await, [1.0, 1.0]);
    }
    let probes =
        "SELECT COUNT(*) FROM mysql.general_log WHERE argument LIKE 'CREATE%shardwright_shown%'";
    let probe_count: u64 = shard.query_first(probes).await.unwrap().unwrap();
    // One probe for each of the two tables and the view, plus one whenever a cache entry expires.
    assert!(
        (3..ROUNDS).contains(&probe_count),
        "probed {probe_count} times"
    );
    // SHOW CREATE TABLE returns the same output after this change.
    run(&mut c, &["ALTER TABLE many MODIFY e ENUM('😁', '😀')"]).await;
    assert_eq!(numbers(&mut c).await, [2.0, 2.0]);
    // The output is also the same when another table takes over the name.
    let twin = [
        "DROP VIEW seen",
        "CREATE TABLE twin (id INT PRIMARY KEY, e ENUM('😀', '😁')) SHARD BY HASH (id)",
        "INSERT INTO twin VALUES (1, '😀'), (2, '😁')",
    ];
    run(&mut c, &twin).await;
    assert_eq!(number(&mut c, "many").await, 2.0);
    run(&mut c, &["RENAME TABLE many TO x, twin TO many, x TO twin"]).await;
    assert_eq!(number(&mut c, "many").await, 1.0);
    let replace = [
        "CREATE OR REPLACE TABLE one (id INT AUTO_INCREMENT PRIMARY KEY, e ENUM('😁', '😀')) \
         SHARD BY SINGLE ON s1",
        "INSERT INTO one (e) VALUES ('😀')",
    ];
    run(&mut c, &replace).await;
    let of_one = "SELECT b.e + 0 FROM many a JOIN one b ON a.e = b.e ORDER BY a.id LIMIT 1";
    assert_eq!(c.query_first(of_one).await.unwrap(), Some(2.0));
    cluster.stop();
}
