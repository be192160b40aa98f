//! Shards with non-default settings that are common in production.

use crate::harness::cluster::{Cluster, connect};
use crate::harness::configured::servers_of;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Runs the statements in order. Panics on the first error.
pub async fn run(c: &mut Conn, statements: &[&str]) {
    for sql in statements {
        let done = c.query_drop(*sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

async fn text(c: &mut Conn, sql: &str) -> String {
    let found = c.query_first(sql).await;
    found.unwrap_or_else(|e| panic!("{sql}: {e}")).unwrap()
}

/// Checks that a database has the same default collation on all shards. `second` connects to s2, whose
/// `collation_server` differs from that of s1.
pub async fn check_database_collation(c: &mut Conn, second: &mut Conn) {
    let statements = [
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE t (id INT PRIMARY KEY, g INT, s CHAR(5), at DATETIME) SHARD BY HASH (id)",
        "INSERT INTO t (id) VALUES (1), (2), (3), (4), (5), (6), (7), (8)",
        "UPDATE t SET g = id % 2, s = 'a', at = '2024-01-01'",
    ];
    run(c, &statements).await;
    assert_ne!(text(second, "SELECT COUNT(*) FROM d.t").await, "0");
    assert_eq!(text(c, "SELECT COUNT(*) FROM t WHERE s = 'A'").await, "8");
    run(c, &["CREATE DATABASE e COLLATE latin1_bin"]).await;
    let default =
        "SELECT DEFAULT_COLLATION_NAME FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = 'e'";
    assert_eq!(text(second, default).await, "latin1_bin");
    run(second, &["ALTER DATABASE d COLLATE latin1_bin"]).await;
    run(c, &["ALTER DATABASE d CHARACTER SET utf8mb4"]).await;
    let default = default.replace("'e'", "'d'");
    assert_eq!(text(second, &default).await, text(c, &default).await);
}

/// Checks that gather works on servers that require primary keys. Must run after
/// [`check_database_collation`].
pub async fn check_gather_with_forced_primary_keys(c: &mut Conn) {
    let statements = [
        "CREATE VIEW groups_of_t AS SELECT g, COUNT(*) n FROM t GROUP BY g",
        "CREATE TABLE faces (id INT PRIMARY KEY, f VARCHAR(3) DEFAULT '\u{1F600}') SHARD BY HASH (id)",
        "INSERT INTO faces (id) SELECT id FROM t",
    ];
    run(c, &statements).await;
    let sql = "SELECT * FROM groups_of_t a NATURAL JOIN groups_of_t b ORDER BY g";
    assert_eq!(
        c.query::<(u32, u32), _>(sql).await.unwrap(),
        [(0, 4), (1, 4)]
    );
    assert_eq!(text(c, "SELECT DISTINCT f FROM faces").await, "\u{1F600}");
    let sql = "SELECT MAX(n) FROM (SELECT g, COUNT(*) n FROM t GROUP BY g) x";
    assert_eq!(text(c, sql).await, "4");
}

async fn check_views_use_global_sql_mode(c: &mut Conn) {
    let view = "CREATE VIEW modes AS SELECT g, SUM(LENGTH(s)) n, \
        MAX(CAST(at + INTERVAL 0.7 SECOND AS DATETIME)) at FROM t GROUP BY g";
    run(c, &[view]).await;
    let sql = "SELECT CONCAT(n, ' ', at) FROM modes WHERE g = 1";
    assert_eq!(text(c, sql).await, "20 2024-01-01 00:00:01");
}

/// Checks that requests to shards fit a `max_allowed_packet` of 64 KiB.
async fn check_requests_fit_max_allowed_packet(c: &mut Conn) {
    let statements = [
        "CREATE TABLE wide (id INT PRIMARY KEY, k VARCHAR(250), s TEXT) SHARD BY HASH (id)",
        "INSERT INTO wide SELECT a.id * 100 + b.id * 10 + c.id, \
         RPAD(CONCAT(a.id, b.id, c.id), 250, 'k'), REPEAT('x', 3000) FROM t a, t b, t c",
        "CREATE TABLE keyed (id INT PRIMARY KEY, k VARCHAR(250), KEY (k)) SHARD BY HASH (id)",
        "INSERT INTO keyed SELECT w.id * 10 + t.id, IF(t.id = 1, w.k, '') FROM wide w, t",
        "CREATE TABLE narrow (id INT PRIMARY KEY, a INT, b INT, c INT, d INT, e INT) SHARD BY HASH (id)",
        // The parameter types alone fill a packet.
        "INSERT INTO narrow SELECT k.id * 10 + t.id, NULL, NULL, NULL, NULL, NULL FROM keyed k, t \
         WHERE t.id < 4",
    ];
    run(c, &statements).await;
    assert_eq!(text(c, "SELECT COUNT(*) FROM narrow").await, "12288");
    let sql = "SELECT SUM(LENGTH(CONCAT(w.s, k.id > 0))) FROM wide w JOIN keyed k ON k.k = w.k";
    assert_eq!(text(c, sql).await, (512 * 3001).to_string());
}

#[tokio::test]
async fn server_settings_do_not_change_results() {
    let options = [
        "innodb-force-primary-key=1",
        "max-allowed-packet=65536",
        "sql-mode=STRICT_TRANS_TABLES,PAD_CHAR_TO_FULL_LENGTH,TIME_ROUND_FRACTIONAL",
    ];
    let options = options.map(|option| ["--shard-option", option]);
    let cluster = Cluster::start("server-options", 2, options.as_flattened());
    let mut second = connect(servers_of(&cluster, 2)[1].port).await;
    run(&mut second, &["SET GLOBAL collation_server = utf8mb4_bin"]).await;
    let mut c = connect(cluster.port).await;
    check_database_collation(&mut c, &mut second).await;
    check_gather_with_forced_primary_keys(&mut c).await;
    check_views_use_global_sql_mode(&mut c).await;
    check_requests_fit_max_allowed_packet(&mut c).await;
    cluster.stop();
}
