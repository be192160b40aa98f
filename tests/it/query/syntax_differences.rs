//! Unusual syntax that the proxy must parse as the server does, or refuse. When it was misparsed, each of
//! these statements reached the rows of only one shard, or rows that it does not name.

use crate::harness::cluster::{Cluster, connect, database, error_of};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Creates a new database with a table that has rows on both shards.
async fn table() -> (Conn, String) {
    let (c, db) = database().await;
    (with_table(c).await, db)
}

async fn with_table(mut c: Conn) -> Conn {
    let rows: Vec<_> = (1..=20).map(|i| format!("({i}, {i})")).collect();
    for sql in [
        "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)".to_string(),
        format!("INSERT INTO t VALUES {}", rows.join(", ")),
    ] {
        c.query_drop(sql).await.unwrap();
    }
    c
}

/// Runs `sql`, given as raw bytes, and returns the single number in its result.
async fn number(c: &mut Conn, sql: &[u8]) -> i64 {
    let result = c.query_first::<i64, _>(sql).await;
    result.unwrap().unwrap()
}

#[tokio::test]
async fn whitespace_and_names_in_other_character_sets() {
    // A table with a non-ASCII name in any database changes what is refused.
    let cluster = Cluster::start("latin1-names", 2, &[]);
    let db = "d";
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE d; USE d").await.unwrap();
    let mut c = with_table(c).await;
    c.query_drop("SET NAMES latin1").await.unwrap();
    // In latin1, a no-break space separates words.
    assert_eq!(number(&mut c, b"SELECT COUNT(*) FROM\xa0t").await, 20);
    assert_eq!(
        number(&mut c, b"SELECT COUNT(*) FROM t WHERE\xa0id\xa0=\xa05").await,
        1
    );
    // A non-ASCII alias is left to the server if the statement uses no table or only unsharded tables.
    let alias = b"SELECT 7 AS gr\xf6\xdfe";
    assert_eq!(number(&mut c, alias).await, 7);
    let message = |e: mysql_async::Error| e.to_string();
    for sql in [
        &b"SELECT id AS gr\xf6\xdfe FROM t"[..],
        b"CREATE TABLE k\xe4se (id INT)",
    ] {
        let refused = c.query_drop(sql).await.unwrap_err();
        assert!(message(refused).contains("SET NAMES utf8mb4"));
    }
    // A sharded table with a non-ASCII name is not overlooked.
    let mut other = connect(cluster.port).await;
    for sql in [
        format!("CREATE TABLE {db}.käse (id INT PRIMARY KEY) SHARD BY HASH (id)"),
        format!("INSERT INTO {db}.käse VALUES (1), (2), (3), (4), (5), (6)"),
    ] {
        other.query_drop(sql).await.unwrap();
    }
    let refused = c.query_drop(&b"SELECT COUNT(*) FROM k\xe4se"[..]).await;
    assert!(message(refused.unwrap_err()).contains("SET NAMES utf8mb4"));
    c.query_drop("SET NAMES utf8mb4").await.unwrap();
    let count = "SELECT COUNT(*) FROM käse".as_bytes();
    assert_eq!(number(&mut c, count).await, 6);
    cluster.stop();
}

#[tokio::test]
async fn comments_end_where_the_server_ends_them() {
    let (mut c, _db) = table().await;
    // A version comment that is not executed may contain one level of nested comments.
    let sql = b"SELECT COUNT(*) FROM t WHERE id = 1 /*!99999 /* /* */ */ OR 1 = 1 -- */";
    assert_eq!(number(&mut c, sql).await, 20);
    let sql = b"SELECT COUNT(*) FROM t --\x7f WHERE id = 1";
    assert_eq!(number(&mut c, sql).await, 20);
    let sql = br"SELECT COUNT(*) + (\Nis null) FROM t";
    assert_eq!(number(&mut c, sql).await, 21);
}

#[tokio::test]
async fn prepare_from_adjacent_string_literals_is_refused() {
    let (mut c, _db) = table().await;
    let sql = "PREPARE s FROM 'SELECT COUNT(*)' ' FROM t'";
    assert_eq!(error_of(&mut c, sql).await.0, 1235);
}
