//! Undo of rows that did not pass the checks of their table, and undo that keeps failing.

use super::twins::{Twins, contents};
use super::{is_blocked, mariadb, scenarios};
use mysql_async::prelude::Queryable;
use txn::undo::driver::Undoing;
use txn::undo::{Others, Undone};

const FAMILY: [&str; 9] = [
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

async fn undo_by_a_person(twins: &Twins<'_>) -> Undone {
    let mut undoing = Undoing::open(&twins.account.login()).await.unwrap();
    undoing.undo(twins.gid, Others::GiveWay).await.unwrap()
}

#[tokio::test]
async fn foreign_keys_need_to_hold_only_when_all_is_undone() {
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
    let all = [(&FAMILY[..], &children_first[..]), (&FAMILY, parents_first)];
    scenarios(mariadb(), &all).await;
}

/// The undo cannot know them from rows whose parent somebody else has taken away.
#[tokio::test]
async fn a_person_has_orphans_put_back() {
    for sql in [
        "DELETE FROM stays",
        "UPDATE stays SET p = 2",
        "INSERT INTO p VALUES (99, NULL)",
    ] {
        let mut twins = Twins::new(mariadb(), &FAMILY).await;
        twins.transaction(&[sql]).await;
        is_blocked(&mut twins, "foreign key").await;
        let outcome = undo_by_a_person(&twins).await;
        assert!(matches!(outcome, Undone::Complete { .. }), "{outcome:?}");
        twins.is_as_if_never().await;
        twins.end().await;
    }
}

#[tokio::test]
async fn an_undo_makes_no_orphans_by_itself() {
    for (sql, other) in [
        ("DELETE FROM stays WHERE id = 1", "DELETE FROM p"),
        ("UPDATE stays SET p = NULL WHERE id = 1", "DELETE FROM p"),
        ("INSERT INTO p VALUES (7, NULL)", "UPDATE goes SET p = 7"),
    ] {
        let mut twins = Twins::new(mariadb(), &FAMILY).await;
        twins.transaction(&[sql]).await;
        twins.unguard().await;
        twins.kept.query_drop(other).await.unwrap();
        is_blocked(&mut twins, "would have rows without a parent").await;
        twins.end().await;
    }
    // No image has the value that is left of an amount.
    let mut twins = Twins::new(mariadb(), &FAMILY).await;
    let add = "UPDATE stays SET p = p + 1 WHERE id = 1";
    twins
        .transaction(&["SET @shardwright_relative = 1", add])
        .await;
    twins.unguard().await;
    let other = "UPDATE stays SET p = 1 WHERE id = 1";
    twins.kept.query_drop(other).await.unwrap();
    is_blocked(&mut twins, "foreign key constraint fails").await;
    twins.end().await;
}

#[tokio::test]
async fn rows_are_put_back_as_they_were_whatever_checks_say() {
    let repairs = &[
        "UPDATE t SET a = -1 WHERE id IN (1, 3)",
        "DELETE FROM t WHERE id IN (2, 4)",
    ];
    let none_of_the_list = &[
        "CREATE TABLE t (id INT PRIMARY KEY, e ENUM('a', '', '1'))",
        "INSERT INTO t VALUES (1, 'none'), (2, 'none'), (3, ''), (4, '1'), (5, NULL)",
        "SET sql_mode = 'STRICT_ALL_TABLES'",
        "CREATE TRIGGER u BEFORE UPDATE ON t FOR EACH ROW SET NEW.e = IFNULL(NEW.e, 'a')",
        "CREATE TRIGGER i BEFORE INSERT ON t FOR EACH ROW SET NEW.e = IFNULL(NEW.e, 'a')",
    ];
    let replaced = &["DELETE FROM t WHERE id = 1", "UPDATE t SET e = 'a'"];
    let all = [(&CHECKED[..], &repairs[..]), (none_of_the_list, replaced)];
    scenarios(mariadb(), &all).await;
}

#[tokio::test]
async fn a_check_that_fails_with_the_change_of_another_is_left_to_a_person() {
    let mut twins = Twins::new(mariadb(), &CHECKED).await;
    twins
        .transaction(&["UPDATE t SET a = 1 WHERE id = 5"])
        .await;
    twins.unguard().await;
    let other = "UPDATE t SET b = 2 WHERE id = 5";
    twins.kept.query_drop(other).await.unwrap();
    is_blocked(&mut twins, "CONSTRAINT").await;
    undo_by_a_person(&twins).await;
    let row = twins.kept.query_first("SELECT a, b FROM t WHERE id = 5");
    assert_eq!(row.await.unwrap(), Some((5, 2)));
    twins.end().await;
}

#[tokio::test]
async fn an_error_that_repeats_is_noted_as_an_obstacle() {
    let setup = [
        "CREATE TABLE t (id INT PRIMARY KEY, v INT, n INT)",
        "INSERT INTO t VALUES (1, 1, 0)",
        "CREATE TRIGGER u BEFORE UPDATE ON t FOR EACH ROW \
         BEGIN CASE NEW.v WHEN 2 THEN SET NEW.n = 1; END CASE; END",
    ];
    let mut twins = Twins::new(mariadb(), &setup).await;
    twins.transaction(&["UPDATE t SET v = 2"]).await;
    let before = contents(&mut twins.kept).await;
    let outcome = twins.undo().await;
    assert!(outcome.to_string().contains("error 1339"), "{outcome:?}");
    let noted = "SELECT obstacle FROM shardwright_sys.provisional WHERE gid = ?";
    let noted = twins.kept.exec_first(noted, (twins.gid,)).await.unwrap();
    assert_eq!(noted, Some(Some(outcome.to_string())));
    assert_eq!(contents(&mut twins.kept).await, before);
    twins.end().await;
}
