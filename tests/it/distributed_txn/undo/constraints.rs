//! Undo of rows that violate their table's constraints, and undo that fails repeatedly.

use super::fixture::{UndoFixture, contents};
use super::{assert_blocked, mariadb, scenarios};
use mysql_async::prelude::Queryable;
use txn::undo::driver::UndoConnection;
use txn::undo::{ConflictPolicy, UndoOutcome};

const FK_TABLES: [&str; 9] = [
    "CREATE TABLE p (id INT PRIMARY KEY, up INT, FOREIGN KEY (up) REFERENCES p (id))",
    "CREATE TABLE stays (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES p (id))",
    "CREATE TABLE goes (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE)",
    "CREATE TABLE tree (id INT PRIMARY KEY, up INT, FOREIGN KEY (up) REFERENCES tree (id) ON DELETE CASCADE)",
    "INSERT INTO p VALUES (1, NULL), (2, NULL)",
    "SET foreign_key_checks = 0",
    "INSERT INTO stays VALUES (1, 1), (2, 99)",
    "INSERT INTO goes VALUES (1, 1), (2, 98)",
    "SET foreign_key_checks = 1",
];

const CHECKED: [&str; 4] = [
    "CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT, CHECK (a < b), cut TINYINT AS (a * 2) STORED)",
    "SET check_constraint_checks = 0",
    "INSERT INTO t (id, a, b) VALUES (1, 5, 0), (2, 5, 0), (3, 100, 200), (4, 100, 200), (5, 5, 9)",
    "SET check_constraint_checks = 1",
];

async fn force_undo(fixture: &UndoFixture<'_>) -> UndoOutcome {
    let mut conn = UndoConnection::open(&fixture.account.login())
        .await
        .unwrap();
    conn.undo(fixture.gid, ConflictPolicy::Overwrite)
        .await
        .unwrap()
}

#[tokio::test]
async fn foreign_keys_are_checked_only_after_the_whole_undo() {
    let children_first = &[
        "INSERT INTO p VALUES (5, 5)",
        "INSERT INTO tree VALUES (1, NULL), (2, 1), (3, 2)",
        "SET foreign_key_checks = 0",
        "INSERT INTO stays VALUES (7, 7), (8, 8)",
        "INSERT INTO goes VALUES (7, 7)",
        "UPDATE goes SET p = 8 WHERE id = 1",
        "INSERT INTO p VALUES (7, NULL), (8, NULL)",
    ];
    let parents_first = &[
        "SET foreign_key_checks = 0",
        "UPDATE stays SET p = 3 WHERE id = 1",
        "UPDATE p SET id = 3 WHERE id = 2",
        "UPDATE p SET id = 4 WHERE id = 1",
        "DELETE FROM goes WHERE id = 1",
    ];
    let all = [
        (&FK_TABLES[..], &children_first[..]),
        (&FK_TABLES, parents_first),
    ];
    scenarios(mariadb(), &all).await;
}

/// Automatic undo cannot distinguish existing orphans from rows whose parent another session has deleted.
#[tokio::test]
async fn forced_undo_restores_orphan_rows() {
    for sql in [
        "DELETE FROM stays",
        "UPDATE stays SET p = 2",
        "INSERT INTO p VALUES (99, NULL)",
    ] {
        let mut fixture = UndoFixture::new(mariadb(), &FK_TABLES).await;
        fixture.transaction(&[sql]).await;
        assert_blocked(&mut fixture, "foreign key").await;
        let outcome = force_undo(&fixture).await;
        assert!(
            matches!(outcome, UndoOutcome::Complete { .. }),
            "{outcome:?}"
        );
        fixture.assert_matches_baseline().await;
        fixture.end().await;
    }
}

#[tokio::test]
async fn automatic_undo_creates_no_orphan_rows() {
    for (sql, other) in [
        ("DELETE FROM stays WHERE id = 1", "DELETE FROM p"),
        ("UPDATE stays SET p = NULL WHERE id = 1", "DELETE FROM p"),
        ("INSERT INTO p VALUES (7, NULL)", "UPDATE goes SET p = 7"),
    ] {
        let mut fixture = UndoFixture::new(mariadb(), &FK_TABLES).await;
        fixture.transaction(&[sql]).await;
        fixture.bypass_row_locks().await;
        fixture.logged.query_drop(other).await.unwrap();
        assert_blocked(&mut fixture, "would have rows without a parent").await;
        fixture.end().await;
    }
    // Undoing a relative update yields a value that is in no before image.
    let mut fixture = UndoFixture::new(mariadb(), &FK_TABLES).await;
    let add = "UPDATE stays SET p = p + 1 WHERE id = 1";
    fixture
        .transaction(&["SET @shardwright_relative = 1", add])
        .await;
    fixture.bypass_row_locks().await;
    let other = "UPDATE stays SET p = 1 WHERE id = 1";
    fixture.logged.query_drop(other).await.unwrap();
    assert_blocked(&mut fixture, "foreign key constraint fails").await;
    fixture.end().await;
}

#[tokio::test]
async fn rows_are_restored_even_if_they_violate_checks() {
    let repairs = &[
        "UPDATE t SET a = -1 WHERE id IN (1, 3)",
        "DELETE FROM t WHERE id IN (2, 4)",
    ];
    let invalid_enum = &[
        "CREATE TABLE t (id INT PRIMARY KEY, e ENUM('a', '', '1'))",
        "INSERT INTO t VALUES (1, 'none'), (2, 'none'), (3, ''), (4, '1'), (5, NULL)",
        "SET sql_mode = 'STRICT_ALL_TABLES'",
        "CREATE TRIGGER u BEFORE UPDATE ON t FOR EACH ROW SET NEW.e = IFNULL(NEW.e, 'a')",
        "CREATE TRIGGER i BEFORE INSERT ON t FOR EACH ROW SET NEW.e = IFNULL(NEW.e, 'a')",
    ];
    let replaced = &["DELETE FROM t WHERE id = 1", "UPDATE t SET e = 'a'"];
    let all = [(&CHECKED[..], &repairs[..]), (invalid_enum, replaced)];
    scenarios(mariadb(), &all).await;
}

#[tokio::test]
async fn check_violation_caused_by_a_later_write_needs_manual_resolution() {
    let mut fixture = UndoFixture::new(mariadb(), &CHECKED).await;
    fixture
        .transaction(&["UPDATE t SET a = 1 WHERE id = 5"])
        .await;
    fixture.bypass_row_locks().await;
    let other = "UPDATE t SET b = 2 WHERE id = 5";
    fixture.logged.query_drop(other).await.unwrap();
    assert_blocked(&mut fixture, "CONSTRAINT").await;
    force_undo(&fixture).await;
    let row = fixture
        .logged
        .query_first("SELECT a, b FROM t WHERE id = 5");
    assert_eq!(row.await.unwrap(), Some((5, 2)));
    fixture.end().await;
}

#[tokio::test]
async fn persistent_error_is_recorded_as_an_obstacle() {
    let setup = [
        "CREATE TABLE t (id INT PRIMARY KEY, v INT, n INT)",
        "INSERT INTO t VALUES (1, 1, 0)",
    ];
    let mut fixture = UndoFixture::new(mariadb(), &setup).await;
    fixture.transaction(&["UPDATE t SET v = 2"]).await;
    // The undo cannot skip a trigger that has bypassed the proxies.
    let trigger = "CREATE TRIGGER u BEFORE UPDATE ON t FOR EACH ROW \
         BEGIN CASE NEW.v WHEN 2 THEN SET NEW.n = 1; END CASE; END";
    fixture.logged.query_drop(trigger).await.unwrap();
    let before = contents(&mut fixture.logged).await;
    let outcome = fixture.undo().await;
    assert!(outcome.to_string().contains("error 1339"), "{outcome:?}");
    let recorded = "SELECT obstacle FROM shardwright_sys.provisional WHERE gid = ?";
    let recorded = fixture
        .logged
        .exec_first(recorded, (fixture.gid,))
        .await
        .unwrap();
    assert_eq!(recorded, Some(Some(outcome.to_string())));
    assert_eq!(contents(&mut fixture.logged).await, before);
    fixture.end().await;
}
