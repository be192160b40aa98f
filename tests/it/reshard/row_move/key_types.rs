//! The servers select the rows of a row move, so they must agree with the proxy on every kind of key.

use crate::reshard::constraint_names::{Ctl, job_when};
use crate::reshard::{JOB_TIMEOUT, LONG_PAUSE, run};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::time::{Duration, Instant};

const ROWS: u32 = 24;
const HASH: &str = "HASH (k) ON (s1)";
const HALF: &[&str] = &["--slots", "0-8191"];

/// The type of `k`, its value with `#` for the row's number, the sharding rule, and what moves.
const CASES: [(&str, &str, &str, &[&str]); 10] = [
    ("INT(6) ZEROFILL", "#", HASH, HALF),
    ("DECIMAL(8,3)", "-#.5", "HASH (k, id) ON (s1)", HALF),
    ("TIMESTAMP(3) NULL", "'2026-01-# 03:04:05.6'", HASH, HALF),
    ("BINARY(4)", "'#'", HASH, HALF),
    (
        "VARCHAR(9) CHARACTER SET latin1 COLLATE latin1_bin",
        "'é# '",
        HASH,
        HALF,
    ),
    (
        "VARCHAR(9) COLLATE utf8mb4_general_ci",
        "'aB# '",
        HASH,
        HALF,
    ),
    (
        "VARCHAR(9) COLLATE utf8mb4_unicode_ci",
        "'é#'",
        HASH,
        &["--key", ""],
    ),
    (
        "DATE",
        "'2026-01-#'",
        "RANGE (k) (PARTITION a VALUES LESS THAN ('2026-01-15') ON s1, \
         PARTITION b VALUES LESS THAN (MAXVALUE) ON s1)",
        &["--partition", "a"],
    ),
    (
        "VARCHAR(9) COLLATE utf8mb4_general_ci",
        "'é#'",
        "LIST (k) (PARTITION a VALUES IN ('e11', 'E12') ON s1, PARTITION b DEFAULT ON s1)",
        &["--partition", "b"],
    ),
    (
        "BIGINT",
        "#",
        "LIST (k) (PARTITION a DEFAULT ON s1)",
        &["--key", "12"],
    ),
];

async fn fill(c: &mut Conn, n: usize) {
    let row = |id: u32| format!("({id}, {})", CASES[n].1.replace('#', &id.to_string()));
    let rows = Vec::from_iter((4..4 + ROWS).map(row)).join(", ");
    let insert = format!("INSERT INTO kinds.t{n} VALUES (1, NULL), {rows}");
    run(
        c,
        &[&format!("DELETE FROM kinds.t{n} WHERE id > 0"), &insert],
    )
    .await;
}

async fn ids(c: &mut Conn, n: usize) -> Vec<u32> {
    c.query(format!("SELECT id FROM kinds.t{n} ORDER BY id"))
        .await
        .unwrap()
}

/// Moves part of a table with each kind of key from s1 to s2, and checks that s2 gets the rows that the proxy
/// then routes to it. Rolls the moves back.
pub async fn check_placement(c: &mut Conn, s2: &mut Conn, ctl: Ctl<'_>) {
    run(c, &["CREATE DATABASE kinds", "SET time_zone = '+03:00'"]).await;
    for (n, (kind, _, rule, what)) in CASES.into_iter().enumerate() {
        let table = format!("kinds.t{n}");
        let create = format!(
            "CREATE TABLE {table} (id INT PRIMARY KEY CHECK (id > 0), k {kind}) SHARD BY {rule} \
             TRUST UNIQUE (id)"
        );
        run(c, &[&create]).await;
        fill(c, n).await;
        let (code, output) = ctl(&[
            "start",
            "--no-wait",
            "--auto",
            LONG_PAUSE,
            what[0],
            &table,
            what[1],
            "s2",
        ]);
        assert!(
            code == 0 && output.contains("method: row move"),
            "{kind}: {output}"
        );
    }
    let until = Instant::now() + JOB_TIMEOUT;
    let jobs = loop {
        let jobs: Vec<Value> =
            serde_json::from_str(&ctl(&["status", "--output", "json"]).1).unwrap();
        if jobs.iter().all(|job| job["phase"] == "cut_over") {
            break jobs;
        }
        assert!(Instant::now() < until, "{jobs:#?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    };
    for (n, case) in CASES.iter().enumerate() {
        let moved = ids(s2, n).await;
        assert_eq!(ids(c, n).await.len(), 1 + ROWS as usize, "{case:?}");
        fill(c, n).await;
        assert_eq!(moved, ids(s2, n).await, "{case:?}");
        assert!((1..=ROWS as usize).contains(&moved.len()), "{case:?}");
    }
    for job in jobs {
        assert_eq!(
            ctl(&["rollback", "--no-wait", &job["job"].to_string()]).0,
            0
        );
    }
    job_when(ctl, Value::is_null);
    for (n, case) in CASES.iter().enumerate() {
        assert_eq!(
            (ids(c, n).await.len(), ids(s2, n).await.len()),
            (1 + ROWS as usize, 0),
            "{case:?}"
        );
    }
}
