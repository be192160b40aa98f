//! Rows that a statement with IGNORE skips are not undone.

use super::scenarios::Scenario;
use super::twins::Twins;
use super::{mariadb, scenarios};
use mysql_async::prelude::Queryable;

const UNIQUE: &[&str] = &[
    "CREATE TABLE t (id INT PRIMARY KEY, u INT UNIQUE, v INT, \
     at TIMESTAMP(6) NULL ON UPDATE CURRENT_TIMESTAMP(6))",
    "CREATE TABLE o (id INT PRIMARY KEY, n INT)",
    "INSERT INTO t (id, u, v) VALUES (1, 10, 0), (2, 11, 0), (3, 20, 0)",
    "INSERT INTO o VALUES (1, 0), (3, 0)",
];
const AMOUNT: [&str; 2] = [
    "SET @shardwright_relative = 1",
    "UPDATE IGNORE t SET u = u + 1, v = v + 5 WHERE id = 1",
];

const SKIPPED: &[Scenario] = &[
    (UNIQUE, &AMOUNT),
    (
        UNIQUE,
        &[
            "UPDATE IGNORE t JOIN o USING (id) SET u = u + 1, n = 1",
            "UPDATE IGNORE o JOIN t USING (id) SET u = 11, n = 2",
            "UPDATE IGNORE t SET id = id + 1",
            "INSERT IGNORE INTO t (id) VALUES (1), (9) ON DUPLICATE KEY UPDATE u = 11, v = 1",
        ],
    ),
    // Both ends of a foreign key, whose parent need not be unique.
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
    // Keys of computed values, of texts that compare alike, of long texts; no partition for the row.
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
async fn a_row_is_known_as_skipped_whatever_the_snapshot_has() {
    let mut twins = Twins::new(mariadb(), UNIQUE).await;
    let mut other = twins.account.connect().await;
    let gid: String = twins.gid.iter().map(|b| format!("{b:02x}")).collect();
    let begin = format!("SET @shardwright_gid = x'{gid}'");
    for sql in [&begin, "START TRANSACTION WITH CONSISTENT SNAPSHOT"] {
        twins.kept.query_drop(sql).await.unwrap();
    }
    let change = format!("UPDATE {}_kept.t SET u = 19 WHERE id = 1", twins.name);
    other.query_drop(change).await.unwrap();
    // A server with innodb_snapshot_isolation refuses it.
    let _ = twins.kept.query_drop(AMOUNT[1]).await;
    for t in twins.tables.clone().iter() {
        let images = format!("SELECT COUNT(*) FROM {}", t.name());
        assert_eq!(twins.kept.query_first(images).await.unwrap(), Some(0));
    }
    twins.kept.query_drop("ROLLBACK").await.unwrap();
    twins.end().await;
}

#[tokio::test]
async fn a_trigger_of_an_earlier_version_is_replaced() {
    let mut twins = Twins::new(mariadb(), UNIQUE).await;
    let find = "SELECT TRIGGER_NAME FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = DATABASE() \
                AND EVENT_OBJECT_TABLE = 't' AND EVENT_MANIPULATION = 'UPDATE'";
    let name: String = twins.kept.query_first(find).await.unwrap().unwrap();
    let earlier =
        format!("CREATE OR REPLACE TRIGGER {name} AFTER UPDATE ON t FOR EACH ROW DO 'KILL QUERY'");
    twins.kept.query_drop(earlier).await.unwrap();
    twins.keep_images().await;
    twins.transaction(&["UPDATE IGNORE t SET u = u + 1"]).await;
    twins.undo_all().await;
    twins.end().await;
}
