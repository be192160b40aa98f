//! No session variable lets a write bypass a global row lock or makes the proxy's internal statements fail.

use super::abort_commit;
use super::cascades::shop;
use super::foreign_keys::{BEGIN_S1, fixture_with};
use crate::distributed_txn::undo::fixture::contents;
use crate::harness::cluster::error_of;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

const STRICTEST: &str = "SET max_join_size = 1, sql_select_limit = 0, sql_safe_updates = 1, \
    max_error_count = 0, sql_buffer_result = 1, max_sort_length = 64";

#[tokio::test]
async fn session_limits_do_not_bypass_global_row_locks() {
    let ([mut a, mut b, mut second], _alone) = shop().await;
    let changes = [
        "UPDATE options SET v = 1 WHERE id = 1",
        "INSERT INTO items VALUES (7, 2, NULL, 0)",
    ];
    let before = contents(&mut second).await;
    run(&mut a, &[&BEGIN_S1[..], &changes].concat()).await;
    run(&mut b, &[STRICTEST]).await;
    let (error, _) = abort_commit(&mut a, async {
        for write in [
            "UPDATE options SET v = 2 WHERE id = 1",
            "INSERT INTO options VALUES (7, 7, 0)",
            "DELETE FROM orders WHERE id = 1",
        ] {
            let (code, text) = error_of(&mut b, write).await;
            assert!(code == 1213 && text.contains("in doubt"), "{write}: {text}");
        }
    })
    .await;
    assert_eq!(error.0, 1213, "{error:?}");
    assert_eq!(contents(&mut second).await, before);
}

#[tokio::test]
async fn writes_succeed_under_session_limits() {
    let ([mut a, mut b, _], _alone) = shop().await;
    let writes = [
        "INSERT INTO items VALUES (7, 1, 'c7', 0)",
        "INSERT INTO options VALUES (7, 7, 0), (8, 7, 0)",
        "UPDATE options SET v = 1 WHERE id = 7",
        "UPDATE options SET i = 1 WHERE id = 7",
        "DELETE FROM options WHERE id = 8",
        "COMMIT",
        "DELETE FROM items WHERE id = 7",
        "DELETE FROM customers WHERE id = 1",
    ];
    for sql in [&[STRICTEST], &BEGIN_S1[..], &writes].concat() {
        run(&mut a, &[sql]).await;
        assert_eq!(a.get_warnings(), 0, "{sql}");
    }
    let setting = a.query_first("SELECT @@sql_big_selects LIMIT 1").await;
    assert_eq!(setting.unwrap(), Some(0));
    let left: Vec<u32> = b.query("SELECT id FROM options").await.unwrap();
    assert_eq!(left, [2]);
}

/// Dumps are restored with these checks off. A server then bulk-loads empty tables and rolls the whole load
/// back on any error.
#[tokio::test]
async fn rows_persist_and_statements_are_atomic_with_key_checks_off() {
    let tables = [
        "parent (id INT PRIMARY KEY)",
        "child (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE)",
        "filled (id INT PRIMARY KEY, v INT)",
        "bare (id INT PRIMARY KEY)",
    ];
    let ([mut a, mut b, _], _alone) =
        fixture_with(&tables, &["INSERT INTO filled VALUES (1, 0)"]).await;
    let unchecked = ["SET unique_checks = 0, foreign_key_checks = 0"];
    let children = ["INSERT INTO child VALUES (1, 1), (2, 1), (3, 1)", "COMMIT"];
    run(&mut a, &[&unchecked[..], &BEGIN_S1, &children].concat()).await;
    let ids: Vec<u32> = b.query("SELECT id FROM child ORDER BY id").await.unwrap();
    assert_eq!(ids, [1, 2, 3]);

    // The table's undo table is empty.
    run(
        &mut a,
        &[&BEGIN_S1[..], &["UPDATE filled SET v = 1 WHERE id = 1"]].concat(),
    )
    .await;
    let mut second = super::direct(&mut b, 1).await;
    let other = [
        "SET innodb_lock_wait_timeout = 0, @shardwright_gid = X'0000000000ff00000001000000000009'",
        "BEGIN",
        "INSERT INTO filled VALUES (7, 0)",
        "ROLLBACK",
    ];
    run(&mut second, &other).await;
    let twice = "INSERT INTO bare VALUES (1), (2), (1)";
    assert_eq!(error_of(&mut a, twice).await.0, 1062);
    run(&mut a, &["COMMIT", "BEGIN"]).await;
    // Repeat the check on a transaction's first shard.
    let twice = "INSERT INTO parent VALUES (1), (2), (1)";
    assert_eq!(error_of(&mut a, twice).await.0, 1062);
    run(&mut a, &["COMMIT"]).await;
    let left = "SELECT (SELECT COUNT(*) FROM bare), (SELECT COUNT(*) FROM parent), v, \
        @@unique_checks FROM filled";
    assert_eq!(a.query_first(left).await.unwrap(), Some((0, 0, 1, 0)));
}

#[tokio::test]
async fn direct_inserts_with_key_checks_off_are_refused() {
    let ([mut a, _, mut second], _alone) = fixture_with(&["bare (id INT PRIMARY KEY)"], &[]).await;
    let steps = ["INSERT INTO bare VALUES (1)", "ROLLBACK"];
    run(&mut a, &[&BEGIN_S1[..], &steps].concat()).await;
    let unchecked = "SET unique_checks = OFF, foreign_key_checks = OFF";
    run(&mut second, &["TRUNCATE bare", unchecked]).await;
    let (code, text) = error_of(&mut second, "INSERT INTO bare VALUES (1), (2)").await;
    assert!(code == 1235 && text.contains("unique_checks"), "{text}");
    let prepared = a.prep("INSERT INTO bare VALUES (?)").await.unwrap();
    run(&mut a, &[unchecked, "INSERT INTO bare VALUES (3)"]).await;
    a.exec_drop(&prepared, (4,)).await.unwrap();
    let others = [
        "INSERT INTO bare SELECT id + 10 FROM t WHERE id = 1",
        "LOCK TABLES bare WRITE",
        "INSERT INTO bare VALUES (12)",
        "UNLOCK TABLES",
        "SET @checks = @@unique_checks",
    ];
    run(&mut a, &others).await;
    let left = "SELECT GROUP_CONCAT(id ORDER BY id), @@unique_checks, @checks FROM bare";
    let expected = ("3,4,11,12".to_string(), 0, 0);
    assert_eq!(a.query_first(left).await.unwrap(), Some(expected));
}

/// With a BEFORE INSERT or BEFORE UPDATE trigger, MariaDB would reject the INSERT, and the UPDATE would
/// store 0.
#[tokio::test]
async fn not_null_columns_behave_as_on_a_single_server() {
    let table =
        "kinds (id INT PRIMARY KEY, kind ENUM('a', 'b') NOT NULL, v INT NOT NULL, w INT NOT NULL)";
    let ([mut a, _, _], _alone) = fixture_with(&[table], &[]).await;
    let steps = [
        "INSERT INTO kinds (id, v, w) VALUES (1, 1, 1)",
        "UPDATE IGNORE kinds SET v = NULL, w = v + 5",
        "COMMIT",
    ];
    run(&mut a, &[&BEGIN_S1[..], &steps].concat()).await;
    let row = a.query_first("SELECT kind, w FROM kinds").await.unwrap();
    assert_eq!(row, Some(("a".to_string(), 5)));
}

#[tokio::test]
async fn internal_reads_ignore_sql_select_limit() {
    let ([mut a, _, _], _alone) = fixture_with(&[], &[]).await;
    let steps = [
        "CREATE PROCEDURE sets () SET @left = 7, timestamp = 1700000000",
        "SET sql_select_limit = 0",
        "CALL sets()",
        "SELECT SQL_CALC_FOUND_ROWS id FROM t WHERE id = 2 LIMIT 0",
    ];
    run(&mut a, &steps).await;
    let found = a.query_first("SELECT FOUND_ROWS() LIMIT 1").await;
    assert_eq!(found.unwrap(), Some(1));
    for id in [1, 2] {
        let read = format!("SELECT @left, UNIX_TIMESTAMP() FROM t WHERE id = {id} LIMIT 1");
        assert_eq!(a.query_first(read).await.unwrap(), Some((7, 1_700_000_000)));
    }
}

#[tokio::test]
async fn rows_are_deleted_under_sql_mode_oracle() {
    let ([mut a, mut b, _], _alone) = shop().await;
    let steps = [
        "SET sql_mode = ORACLE",
        "START TRANSACTION",
        BEGIN_S1[1],
        "DELETE FROM options WHERE id = 1",
        "DELETE FROM t WHERE id = 2",
        "COMMIT",
        "DELETE FROM customers WHERE id = 2",
    ];
    run(&mut a, &steps).await;
    let left = b.query_first("SELECT COUNT(*) FROM options").await;
    assert_eq!(left.unwrap(), Some(0));
}
