//! Rows skipped by a statement with IGNORE are not undone.

use super::fixture::UndoFixture;
use super::scenarios::Scenario;
use super::{mariadb, scenarios};
use mysql_async::prelude::Queryable;

const UNIQUE: &[&str] = &[
    "CREATE TABLE t (id INT PRIMARY KEY, u INT UNIQUE, v INT, \
     at TIMESTAMP(6) NULL ON UPDATE CURRENT_TIMESTAMP(6))",
    "CREATE TABLE o (id INT PRIMARY KEY, n INT)",
    "INSERT INTO t (id, u, v) VALUES (1, 10, 0), (2, 11, 0), (3, 20, 0)",
    "INSERT INTO o VALUES (1, 0), (3, 0)",
];
const RELATIVE_UPDATE: [&str; 2] = [
    "SET @shardwright_relative = 1",
    "UPDATE IGNORE t SET u = u + 1, v = v + 5 WHERE id = 1",
];

const SKIPPED: &[Scenario] = &[
    (UNIQUE, &RELATIVE_UPDATE),
    (
        UNIQUE,
        &[
            "UPDATE IGNORE t JOIN o USING (id) SET u = u + 1, n = 1",
            "UPDATE IGNORE o JOIN t USING (id) SET u = 11, n = 2",
            "UPDATE IGNORE t SET id = id + 1",
            "INSERT IGNORE INTO t (id) VALUES (1), (9) ON DUPLICATE KEY UPDATE u = 11, v = 1",
        ],
    ),
    // The parent and child sides of a foreign key whose referenced key is not unique.
    (
        &[
            "CREATE TABLE p (id INT PRIMARY KEY, k INT, KEY (k))",
            "CREATE TABLE c (id INT PRIMARY KEY, k INT, FOREIGN KEY (k) REFERENCES p (k))",
            "INSERT INTO p VALUES (1, 1), (2, 2), (3, 3), (4, 9)",
            "INSERT INTO c VALUES (1, 1), (2, 3)",
        ],
        &[
            "UPDATE IGNORE c SET k = k + 1",
            "UPDATE IGNORE p SET k = k + 10",
            "INSERT IGNORE INTO c VALUES (5, 7), (6, 2)",
            "DELETE IGNORE FROM p WHERE id < 3",
            "DELETE IGNORE p FROM p JOIN c",
        ],
    ),
    // Unique keys on generated columns, case-insensitive strings and TEXT; a row that fits no partition.
    (
        &[
            "CREATE TABLE g (id INT PRIMARY KEY, v INT, tens INT AS (v DIV 10) VIRTUAL UNIQUE)",
            "CREATE TABLE s (id CHAR(3) COLLATE utf8mb4_general_ci PRIMARY KEY, x TEXT, UNIQUE (x))",
            "CREATE TABLE r (id INT PRIMARY KEY) PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (9))",
            "INSERT INTO g (id, v) VALUES (1, 9), (2, 10)",
            "INSERT INTO s VALUES ('a', 'x'), ('b', 'y')",
            "INSERT INTO r VALUES (1), (8)",
        ],
        &[
            "UPDATE IGNORE g SET v = v + 1",
            "UPDATE IGNORE s SET id = UPPER(id), x = 'y'",
            "UPDATE IGNORE r SET id = id + 1",
        ],
    ),
];

#[tokio::test]
async fn skipped_rows_stay_as_they_are() {
    scenarios(mariadb(), SKIPPED).await;
}

#[tokio::test]
async fn skipped_row_is_detected_despite_a_stale_snapshot() {
    let mut fixture = UndoFixture::new(mariadb(), UNIQUE).await;
    let mut other = fixture.account.connect().await;
    let gid: String = fixture.gid.iter().map(|b| format!("{b:02x}")).collect();
    let begin = format!("SET @shardwright_gid = x'{gid}'");
    for sql in [&begin, "START TRANSACTION WITH CONSISTENT SNAPSHOT"] {
        fixture.logged.query_drop(sql).await.unwrap();
    }
    let change = format!("UPDATE {}_kept.t SET u = 19 WHERE id = 1", fixture.name);
    other.query_drop(change).await.unwrap();
    // A server with `innodb_snapshot_isolation` rejects this statement.
    let _ = fixture.logged.query_drop(RELATIVE_UPDATE[1]).await;
    for t in fixture.tables.clone().iter() {
        let undo_rows = format!("SELECT COUNT(*) FROM {}", t.name());
        assert_eq!(
            fixture.logged.query_first(undo_rows).await.unwrap(),
            Some(0)
        );
    }
    fixture.logged.query_drop("ROLLBACK").await.unwrap();
    fixture.end().await;
}
