//! Sharding keys with characters that the connection's or column's character set lacks or sorts differently.

use crate::harness::cluster::{database, error_of};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

async fn create(c: &mut Conn, kind: &str) {
    let sql = format!(
        "SET NAMES utf8mb4, sql_mode = ''; DROP TABLE IF EXISTS t; \
         CREATE TABLE t (k {kind} PRIMARY KEY, v BLOB) SHARD BY HASH (k)"
    );
    c.query_drop(sql).await.unwrap();
}

async fn assert_refused(c: &mut Conn, key: &str, case: &str) {
    let sql = format!("INSERT INTO t (k) VALUES ('{key}')");
    let as_text = c.query_drop(sql).await;
    let prepared = c.exec_drop("INSERT INTO t (k) VALUES (?)", (key,)).await;
    for done in [as_text, prepared] {
        let is_refused = matches!(&done, Err(mysql_async::Error::Server(e)) if e.code == 1235);
        assert!(is_refused, "{case}: {done:?}");
    }
}

/// Asserts that the table has `rows` rows and that each is found by its stored key.
async fn assert_found(c: &mut Conn, rows: usize, case: &str) {
    c.query_drop("SET NAMES utf8mb4").await.unwrap();
    let keys: Vec<String> = c.query("SELECT k FROM t").await.unwrap();
    assert_eq!(keys.len(), rows, "{case}");
    for key in keys {
        let sql = format!("SELECT k FROM t WHERE k = '{key}'");
        assert_eq!(c.query::<String, _>(sql).await.unwrap(), [key], "{case}");
    }
}

#[tokio::test]
async fn key_mangled_by_the_connection_charset_is_refused() {
    let (mut c, _db) = database().await;
    let converting = "SET character_set_client = utf8mb3, character_set_connection = utf8mb4";
    for (kind, names) in [
        ("VARBINARY(9)", converting),
        ("VARCHAR(9) COLLATE utf8mb4_bin", converting),
        ("VARCHAR(9) COLLATE utf8mb4_bin", "SET NAMES utf8mb3"),
        ("VARCHAR(9) COLLATE utf8mb4_general_ci", "SET NAMES utf8"),
    ] {
        let case = format!("{kind}, {names}");
        create(&mut c, kind).await;
        c.query_drop(names).await.unwrap();
        // Other columns may contain any characters.
        let sql = "INSERT INTO t VALUES ('é', '😀')";
        c.query_drop(sql).await.expect(&case);
        assert_refused(&mut c, "😀", &case).await;
        assert_found(&mut c, 1, &case).await;
    }
    // Without a conversion, a binary key keeps its bytes.
    create(&mut c, "VARBINARY(9)").await;
    let sql = "SET NAMES utf8mb3; INSERT INTO t (k) VALUES ('a😀'), ('b😀'), ('c😀')";
    c.query_drop(sql).await.unwrap();
    assert_found(&mut c, 3, sql).await;
}

#[tokio::test]
async fn key_mangled_by_the_column_charset_is_refused() {
    let (mut c, _db) = database().await;
    for (collation, has, lacks) in [
        ("utf8mb3_bin", "Ж", "😀"),
        ("latin1_bin", "€", "Ж"),
        ("cp1251_bin", "Ж", "é"),
        ("gbk_bin", "中", "😀"),
        ("ascii_bin", "?", "é"),
        ("latin1_swedish_ci", "é", "Ж"),
    ] {
        create(&mut c, &format!("VARCHAR(9) COLLATE {collation}")).await;
        let sql = format!("INSERT INTO t (k) VALUES ('a{has}'), ('b{has}'), ('c{has}')");
        c.query_drop(sql).await.expect(collation);
        assert_refused(&mut c, lacks, collation).await;
        assert_found(&mut c, 3, collation).await;
        // Tables in this character set cannot be gathered.
        if collation == "gbk_bin" {
            continue;
        }
        // In a staged write a server converts the key first, and the row is routed by the stored value.
        for sql in [
            format!("INSERT INTO t (k) SELECT 'd{lacks}'"),
            format!("UPDATE t SET k = 'e{lacks}' WHERE k = 'a{has}'"),
        ] {
            c.query_drop(&sql).await.expect(&sql);
        }
        assert_found(&mut c, 4, collation).await;
    }
}

#[tokio::test]
async fn key_ranges_use_the_order_of_the_column_charset() {
    let (mut c, _db) = database().await;
    let sql = "SET NAMES utf8mb4; CREATE TABLE t (k VARCHAR(9) COLLATE latin1_bin) SHARD BY RANGE (k) \
               (PARTITION a VALUES LESS THAN ('h') ON s1, PARTITION b VALUES LESS THAN (MAXVALUE) ON s2); \
               INSERT INTO t VALUES ('a'), ('z'), ('€'), ('à'), ('ü')";
    c.query_drop(sql).await.unwrap();
    // The euro sign is 0x80 in latin1, but sorts after all these characters in Unicode.
    let sql = "SELECT k FROM t WHERE k BETWEEN '€' AND 'é' ORDER BY k";
    assert_eq!(c.query::<String, _>(sql).await.unwrap(), ["€", "à"]);
}

#[tokio::test]
async fn charsets_that_change_ascii_are_refused() {
    let (mut c, _db) = database().await;
    for charset in ["swe7", "sjis", "cp932"] {
        let sql = format!("CREATE TABLE t (k CHAR(9) COLLATE {charset}_bin) SHARD BY HASH (k)");
        let (_, message) = error_of(&mut c, &sql).await;
        assert!(
            message.contains("is not supported for sharding keys"),
            "{message}"
        );
    }
    for charset in ["swe7", "sjis", "filename"] {
        let sql = format!("SET character_set_connection = {charset}");
        assert_eq!(error_of(&mut c, &sql).await.0, 1235, "{sql}");
    }
    create(&mut c, "VARCHAR(9) COLLATE utf16_bin").await;
    let sql =
        "INSERT INTO t (k) VALUES ('ab'), ('é😀'); INSERT INTO t (k) SELECT 'cd'; SET NAMES binary";
    c.query_drop(sql).await.unwrap();
    assert_refused(&mut c, "ef", "bytes for utf16").await;
    assert_found(&mut c, 3, "utf16").await;
}
