//! Concurrent schema changes, and DDL with syntax errors.

use crate::harness::cluster::{connect, database, error_of, shared};
use crate::harness::wait::within_deadline;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

/// Sends `sql` from several sessions at once. Returns their error codes, sorted, with 0 for success.
async fn run_concurrently(db: &str, sql: &'static str, sessions: usize) -> Vec<u16> {
    let mut all = Vec::new();
    for _ in 0..sessions {
        let mut c = connect(shared().port).await;
        run(&mut c, &[&format!("USE {db}")]).await;
        all.push(c);
    }
    let send = |mut c: Conn| async move {
        match c.query_drop(sql).await {
            Ok(()) => 0,
            Err(mysql_async::Error::Server(e)) => e.code,
            Err(e) => panic!("{sql}: {e}"),
        }
    };
    let all: Vec<_> = all.into_iter().map(|c| tokio::spawn(send(c))).collect();
    let mut codes = Vec::new();
    for one in all {
        codes.push(one.await.unwrap());
    }
    codes.sort_unstable();
    codes
}

/// Application workers often start together, and each creates the tables it needs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn identical_concurrent_ddl_is_applied_once() {
    let (mut c, db) = database().await;
    for _ in 0..6 {
        let create = "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)";
        assert_eq!(
            run_concurrently(&db, create, 4).await,
            [0, 1050, 1050, 1050]
        );
        let add = "ALTER TABLE t ADD COLUMN w INT";
        assert_eq!(run_concurrently(&db, add, 3).await, [0, 1060, 1060]);
        run(&mut c, &["INSERT INTO t VALUES (1, 2, 3), (2, 3, 4)"]).await;
        assert_eq!(
            run_concurrently(&db, "DROP TABLE t", 3).await,
            [0, 1051, 1051]
        );
        let create = "CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY)";
        assert_eq!(run_concurrently(&db, create, 4).await, [0; 4]);
        run(&mut c, &["INSERT INTO t VALUES (1)", "DROP TABLE t"]).await;
    }
    let jobs: Vec<Row> = c.query("SHOW DDL JOBS").await.unwrap();
    let left = |j: &&Row| j.get::<String, _>(1).is_some_and(|on| on.starts_with(&db));
    assert!(!jobs.iter().any(|j| left(&j)), "{jobs:?}");
    c.query_drop(format!("DROP DATABASE {db}")).await.unwrap();
}

/// The proxy regenerates some statements for the shards. Trailing tokens must still be parsed, not dropped.
#[tokio::test]
async fn trailing_tokens_are_a_syntax_error() {
    let (mut c, db) = database().await;
    let create = [
        "CREATE TABLE s (id INT PRIMARY KEY)",
        "CREATE TABLE h (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "CREATE VIEW v AS SELECT * FROM s",
        "INSERT INTO s VALUES (1), (2)",
        "INSERT INTO h VALUES (1), (2)",
    ];
    run(&mut c, &create).await;
    let drop_database = format!("DROP DATABASE {db} nonsense");
    for sql in [
        "TRUNCATE TABLE s WHERE id = 1",
        "TRUNCATE TABLE h WHERE id = 1",
        "TRUNCATE s, h",
        "TRUNCATE TABLE h PARTITION (p0)",
        "DROP TABLE s WHERE id = 1",
        "DROP TABLE h s",
        "DROP VIEW v WHERE x",
        &drop_database,
        "UNLOCK nonsense",
        "KILL QUERY 7 x",
    ] {
        assert_eq!(error_of(&mut c, sql).await.0, 1064, "{sql}");
    }
    let rows = "SELECT (SELECT COUNT(*) FROM v) + (SELECT COUNT(*) FROM h)";
    assert_eq!(c.query_first(rows).await.unwrap(), Some(4));
    c.query_drop(format!("DROP DATABASE {db}")).await.unwrap();
}

#[tokio::test]
async fn ddl_with_a_syntax_error_does_not_commit_the_transaction() {
    let (mut c, db) = database().await;
    let create = "CREATE TABLE h (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)";
    run(&mut c, &[create]).await;
    for (sql, code) in [
        ("ALTER TABLE h nonsense", 1064),
        ("CREATE TABLE x (a INT, b notype)", 4161),
        ("CREATE TABLE x (a INT,) SHARD BY HASH (a)", 1064),
        ("CREATE VIEW v AS nonsense", 1064),
        ("CREATE INDEX i ON h", 1064),
        ("CREATE PROCEDURE p () nonsense", 1064),
        ("ANALYZE TABLE h nonsense", 1064),
    ] {
        run(
            &mut c,
            &["BEGIN", "INSERT INTO h VALUES (1, 1), (2, 1), (3, 1)"],
        )
        .await;
        assert_eq!(error_of(&mut c, sql).await.0, code, "{sql}");
        run(&mut c, &["ROLLBACK"]).await;
        let rows: Option<u32> = c.query_first("SELECT COUNT(*) FROM h").await.unwrap();
        assert_eq!(rows, Some(0), "{sql}");
    }
    // DDL that parses causes an implicit commit, as on a single server.
    let change = ["BEGIN", "INSERT INTO h VALUES (1, 1), (2, 1)"];
    run(&mut c, &change).await;
    assert_eq!(
        error_of(&mut c, "ALTER TABLE h DROP COLUMN nope").await.0,
        1091
    );
    run(&mut c, &["ROLLBACK"]).await;
    let rows: Option<u32> = c.query_first("SELECT COUNT(*) FROM h").await.unwrap();
    assert_eq!(rows, Some(2));
    c.query_drop(format!("DROP DATABASE {db}")).await.unwrap();
}

/// An abandoned DDL job fails conflicting DDL immediately, because nobody is working on it.
#[tokio::test]
async fn ddl_does_not_wait_for_an_abandoned_job() {
    let (mut c, db) = database().await;
    run(
        &mut c,
        &["CREATE TABLE h (id INT PRIMARY KEY, v INT, KEY (v)) SHARD BY HASH (id)"],
    )
    .await;
    let [_, mut second] = crate::schema_change::stored_objects::shards().await;
    let direct_ddl = format!("CREATE TABLE {db}.child (v INT, FOREIGN KEY (v) REFERENCES h (v))");
    run(&mut second, &[&direct_ddl]).await;
    assert_eq!(error_of(&mut c, "DROP INDEX v ON h").await.0, 1105);
    let alter = error_of(&mut c, "ALTER TABLE h ADD COLUMN z INT");
    let (code, text) = within_deadline("DDL behind an abandoned job", alter).await;
    assert!(
        code == 1205 && text.contains("CANCEL DDL JOB"),
        "{code} {text}"
    );
    let jobs: Vec<Row> = c.query("SHOW DDL JOBS").await.unwrap();
    let mut ours = jobs.iter().filter(|j| {
        j.get::<String, _>(1)
            .is_some_and(|on| on.starts_with(&format!("{db}.h")))
    });
    let id: u64 = ours.next().unwrap().get(0).unwrap();
    run(&mut second, &[&format!("DROP TABLE {db}.child")]).await;
    let cancel = format!("CANCEL DDL JOB {id}");
    let all = [
        &cancel,
        "ALTER TABLE h ADD COLUMN z INT",
        "TRUNCATE TABLE h",
    ];
    run(&mut c, &all).await;
    c.query_drop(format!("DROP DATABASE {db}")).await.unwrap();
}

/// A replaced view leaves nothing behind on the shards that it no longer needs.
#[tokio::test]
async fn steps_of_one_statement_do_not_wait_for_each_other() {
    let (mut c, db) = database().await;
    let all = [
        "CREATE TABLE h (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "CREATE TABLE s (id INT PRIMARY KEY)",
        "CREATE VIEW v AS SELECT * FROM h",
        "CREATE OR REPLACE VIEW v AS SELECT * FROM s",
        "DROP VIEW v",
        "CREATE TABLE v (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "DROP TABLE h, s, v",
    ];
    run(&mut c, &all).await;
    c.query_drop(format!("DROP DATABASE {db}")).await.unwrap();
}

#[tokio::test]
async fn rename_locks_all_shards_first_even_with_nowait() {
    let (mut c, db) = database().await;
    let mut holder = connect(shared().port).await;
    run(&mut holder, &[&format!("USE {db}")]).await;
    let create = "CREATE TABLE nowait_jobs (id INT PRIMARY KEY) SHARD BY RANGE (id) \
                  (PARTITION a VALUES LESS THAN (5) ON s1, PARTITION b VALUES LESS THAN (MAXVALUE) ON s2)";
    run(&mut c, &[create, "SET lock_wait_timeout = 1"]).await;
    run(
        &mut holder,
        &["BEGIN", "INSERT INTO nowait_jobs VALUES (7)"],
    )
    .await;
    for sql in [
        "RENAME TABLE nowait_jobs TO jobs",
        "RENAME TABLE nowait_jobs NOWAIT TO jobs",
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert_eq!(code, 1205, "{sql}: {text}");
    }
    // The shard without the transaction has not renamed the table either.
    run(
        &mut holder,
        &["INSERT INTO nowait_jobs VALUES (1)", "COMMIT"],
    )
    .await;
}
