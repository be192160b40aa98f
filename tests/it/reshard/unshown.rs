//! What SHOW CREATE TABLE does not show is kept wherever a table is made again from its text.

use super::run;
use crate::cluster::{Cluster, connect, error_of};
use crate::shardctl::{fine, refused};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const COLUMNS: &str = "(id INT PRIMARY KEY, e ENUM('a😀', 'b?', '😁') DEFAULT '😁', \
    s SET('😀', 'x', '😁') DEFAULT '😀,😁', v VARCHAR(9) DEFAULT 'x😀', b BINARY(3) DEFAULT x'ff00fe', \
    t TEXT DEFAULT ('t😀'), g VARCHAR(20) AS (CONCAT(v, '😀')), CHECK (v <> '😀'))";

/// New rows get the defaults, and the first value of the ENUM by its number.
async fn is_as_made(c: &mut Conn, table: &str, computed: &str) {
    let insert = format!("INSERT INTO {table} (id, e) VALUES (50, DEFAULT), (51, 1), (52, 'b?')");
    run(c, &[&insert]).await;
    let sql = format!(
        "SELECT CONCAT_WS(' ', e, s, v, HEX(b), t, {computed}) FROM {table} WHERE id >= 50 ORDER BY id"
    );
    let rows: Vec<String> = c.query(sql).await.unwrap();
    let wanted = ["😁", "a😀", "b?"].map(|e| format!("{e} 😀,😁 x😀 FF00FE t😀 x😀😀"));
    assert_eq!(rows, wanted, "{table}");
    run(c, &[&format!("DELETE FROM {table} WHERE id >= 50")]).await;
}

/// On a cluster with the shards s1 and s2; `start` takes the arguments of `shardctl reshard start`.
pub async fn tables_are_made_again(c: &mut Conn, start: impl Fn(&[&str])) {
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
    is_as_made(c, "asked", "CONCAT(v, '😀')").await;
    start(&["--auto", "--wait", "--rule", "w.one", "HASH (id)"]);
    for table in ["one", "many", "kept"] {
        is_as_made(c, table, "g").await;
        let checked = format!("INSERT INTO {table} (id, v) VALUES (60, '😀')");
        let (code, text) = error_of(c, &checked).await;
        assert!([3819, 4025].contains(&code), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn letters_that_a_server_does_not_show_are_kept() {
    let cluster = Cluster::start("reshard-unshown", 2, &[]);
    let mut c = connect(cluster.port).await;
    let start = |args: &[&str]| drop(fine(&cluster, &[&["reshard", "start"], args].concat()));
    tables_are_made_again(&mut c, start).await;
    let odd = [
        "CREATE TABLE blank (id INT PRIMARY KEY, s SET('', 'a')) SHARD BY SINGLE ON s1",
        "SET sql_mode = ''",
        "CREATE TABLE twice (id INT PRIMARY KEY, e ENUM('a', 'a')) SHARD BY SINGLE ON s1",
        "INSERT INTO twice VALUES (7, 2)",
    ];
    run(&mut c, &odd).await;
    let plan = ["reshard", "plan", "--rule", "w.blank", "SINGLE ON s2"];
    refused(&cluster, &plan, "has '' among the values");
    // Its copy has the same text, and another number.
    start(&["--auto", "--rule", "w.twice", "SINGLE ON s2"]);
    super::wait(&cluster, "the difference", |jobs| {
        let mut troubles = jobs.iter().filter_map(|j| j["trouble"].as_str());
        troubles.any(|t| t.contains("w.twice differ in the row (`id` = 7)"))
    });
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn such_letters_are_asked_for_once_and_again_after_a_change() {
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
    let numbers = async |c: &mut Conn| {
        let mut found = Vec::new();
        for table in ["many", "seen"] {
            let sql = format!(
                "SELECT a.e + 0 FROM {table} a JOIN one b ON a.e = b.e ORDER BY a.id LIMIT 1"
            );
            found.push(c.query_first::<f64, _>(sql).await.unwrap().unwrap());
        }
        found
    };
    let mut shard = connect(cluster.shard_port).await;
    run(
        &mut shard,
        &["SET GLOBAL log_output = 'TABLE', GLOBAL general_log = 1"],
    )
    .await;
    for _ in 0..ROUNDS {
        // Its next id is a part of what the server shows.
        run(&mut c, &["INSERT INTO one (e) VALUES ('😀')"]).await;
        assert_eq!(numbers(&mut c).await, [1.0, 1.0]);
    }
    let probes =
        "SELECT COUNT(*) FROM mysql.general_log WHERE argument LIKE 'CREATE%shardwright_shown%'";
    let asked: u64 = shard.query_first(probes).await.unwrap().unwrap();
    // Once for each of the three, and again where the answers grow old meanwhile.
    assert!((3..ROUNDS).contains(&asked), "asked {asked} times");
    // The server shows the same text as before.
    run(&mut c, &["ALTER TABLE many MODIFY e ENUM('😁', '😀')"]).await;
    assert_eq!(numbers(&mut c).await, [2.0, 2.0]);
    cluster.stop();
}
