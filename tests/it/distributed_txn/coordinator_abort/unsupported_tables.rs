//! Tables that an undo could not restore exactly can be written only on the coordinator.

use super::statements::BEGIN;
use super::{abort_commit, direct, two_sessions};
use crate::harness::cluster::error_of;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

/// Additional columns and options of a table, and the reason why a participant refuses to write it, if any.
const TABLES: &[(&str, Option<&str>)] = &[
    ("v INT) WITH SYSTEM VERSIONING", Some("system-versioned")),
    ("v INT WITH SYSTEM VERSIONING)", Some("system-versioned")),
    ("s DATE, e DATE, PERIOD FOR p (s, e))", Some("a period")),
    ("g DATE AS (DATE(ts)) STORED)", Some("column g")),
    ("g INT AS (HOUR(ts)) VIRTUAL, KEY (g))", Some("column g")),
    (
        "h INT AS (HOUR(ts)), g INT AS (h + 1) STORED)",
        Some("column g"),
    ),
    (
        "d DATETIME, g BIGINT AS (UNIX_TIMESTAMP(d)) STORED)",
        Some("column g"),
    ),
    ("g DOUBLE AS (id / 3) STORED)", Some("column g")),
    (
        "c TIME, g DATETIME AS (CAST(c AS DATETIME)) STORED)",
        Some("column g"),
    ),
    (
        "c VARCHAR(9), g DATE AS (STR_TO_DATE(c, '%Y%m%d')) STORED)",
        Some("column g"),
    ),
    (
        "g DATE AS (DATE(ts)) VIRTUAL) COMMENT '\n  PERIOD FOR '",
        None,
    ),
    ("g BIGINT AS (UNIX_TIMESTAMP(ts)) STORED)", None),
    (
        "g CHAR(4) AS (IF(ts IS NULL, 'ts/', NULL)) STORED UNIQUE)",
        None,
    ),
    ("d DATETIME, g DATE AS (DATE(d)) STORED)", None),
];

#[tokio::test]
async fn participants_refuse_temporal_tables_and_session_dependent_columns() {
    let [mut c, _] = two_sessions("compensating").await;
    for (i, (rest, _)) in TABLES.iter().enumerate() {
        let table = format!(
            "CREATE TABLE t{i} (id INT PRIMARY KEY, ts TIMESTAMP NULL, {rest} SHARD BY SINGLE ON s2"
        );
        run(&mut c, &[&table]).await;
    }
    let on_first = "UPDATE t SET v = v + 1 WHERE id = 1";
    for (i, (rest, why)) in TABLES.iter().enumerate() {
        let write = format!("DELETE FROM t{i}");
        run(
            &mut c,
            &["BEGIN", &write, on_first, "COMMIT", "BEGIN", on_first],
        )
        .await;
        match why {
            Some(why) => {
                let (code, text) = error_of(&mut c, &write).await;
                assert!(code == 1235 && text.contains(why), "{rest}: {text}");
            }
            None => run(&mut c, &[&write]).await,
        }
        run(&mut c, &["COMMIT"]).await;
    }
}

#[tokio::test]
async fn changes_that_no_undo_reverses_do_not_outlive_an_abort() {
    let [mut c, mut owner] = two_sessions("compensating").await;
    let schema = [
        "CREATE DATABASE far DEFAULT SHARD s2",
        "USE far",
        "CREATE TABLE dates (id INT PRIMARY KEY, c INT, g DATE AS (DATE(c)) STORED)",
        "INSERT IGNORE INTO dates (id, c) VALUES (1, 20210230), (2, 20210220), (3, NULL)",
        "CREATE PROCEDURE writes () BEGIN INSERT unlisted VALUES (1); END",
    ];
    run(&mut owner, &schema).await;
    run(
        &mut direct(&mut owner, 1).await,
        &["CREATE TABLE unlisted (v INT)"],
    )
    .await;
    run(&mut c, &BEGIN).await;
    run(&mut c, &["USE far", "DELETE FROM dates WHERE id > 1"]).await;
    for (sql, why) in [
        ("DELETE FROM dates", "invalid date"),
        ("UPDATE dates SET c = NULL", "invalid date"),
        ("CALL writes()", "not in the catalog"),
        ("INSERT INTO unlisted VALUES (1)", "not in the catalog"),
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(code == 1235 && text.contains(why), "{sql}: {text}");
    }
    run(
        &mut c,
        &[
            "CREATE TEMPORARY TABLE own (v INT)",
            "INSERT INTO own VALUES (1)",
        ],
    )
    .await;
    let ((code, text), _) = abort_commit(&mut c, async {}).await;
    assert!(
        c.query_drop("SELECT v FROM own").await.is_err(),
        "{code}: {text}"
    );
}
