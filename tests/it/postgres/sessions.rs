//! Privileges, isolation, locks, KILL and EXPLAIN SHARD on PostgreSQL shards.

use super::{database, psql, shared, shown};
use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Creates the table `p` on PostgreSQL and `m` on MariaDB, each with one row, and opens two sessions.
async fn two_sessions(name: &str) -> (Conn, Conn) {
    let mut a = database(&shared(), name).await;
    let mut b = connect(shared().port).await;
    let tables = [
        "CREATE TABLE p (id INT PRIMARY KEY, v INT)",
        "CREATE TABLE m (id INT PRIMARY KEY, v INT) SHARD BY SINGLE ON s1",
    ];
    run(&mut a, &tables).await;
    run(
        &mut b,
        &[
            &format!("USE {name}"),
            "INSERT INTO p VALUES (1, 0)",
            "INSERT INTO m VALUES (1, 0)",
        ],
    )
    .await;
    (a, b)
}

async fn until_blocked(database: &str) {
    let sql = format!(
        "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE \
         '%\"{database}\".%'"
    );
    eventually("a statement waits for a lock", async || {
        psql(&shared(), "pg1", &sql) == "1"
    })
    .await;
}

#[tokio::test]
async fn a_write_without_select_cannot_read_its_table() {
    let (mut root, _) = two_sessions("erased").await;
    let grants = [
        "CREATE USER pg_eraser IDENTIFIED BY 'pw'",
        "GRANT UPDATE, DELETE ON erased.p TO pg_eraser",
    ];
    run(&mut root, &grants).await;
    let mut c = connect_as(shared().port, "pg_eraser", "pw").await;
    for sql in [
        "DELETE FROM erased.p ORDER BY (SELECT v + 0) LIMIT 1",
        "DELETE FROM erased.p WHERE (SELECT v + 0)",
        "DELETE FROM erased.p RETURNING 1, p.*",
        "UPDATE erased.p SET v = 1 ORDER BY (SELECT v + 0) LIMIT 1",
        "UPDATE erased.p SET v = (SELECT id + 0)",
    ] {
        let code = error_of(&mut c, sql).await.0;
        assert!([1142, 1143].contains(&code), "{sql}: {code}");
    }
    // The UPDATE is not translated, and so needs a temporary table.
    for sql in [
        "UPDATE erased.p SET v = CRC32('a') % 7",
        "DELETE FROM erased.p",
    ] {
        c.query_drop(sql).await.expect(sql);
        assert_eq!(c.affected_rows(), 1, "{sql}");
    }
}

#[tokio::test]
async fn users_have_only_their_privileges() {
    let (mut root, _) = two_sessions("granted").await;
    run(
        &mut root,
        &[
            "CREATE USER pg_reader IDENTIFIED BY 'pw'",
            "GRANT SELECT ON granted.p TO pg_reader",
            "CREATE TABLE q (v INT)",
        ],
    )
    .await;
    let mut c = connect_as(shared().port, "pg_reader", "pw").await;
    for sql in [
        "SELECT v FROM granted.q",
        "SELECT LOWER(v) FROM granted.q",
        "UPDATE granted.p SET v = 1",
        "DELETE FROM granted.p WHERE id = 2",
    ] {
        // This caches the plan.
        root.query_drop(sql).await.unwrap();
        assert_eq!(error_of(&mut c, sql).await.0, 1142, "{sql}");
    }
    assert_eq!(shown(&mut c, "SELECT id FROM granted.p").await, "1");
    assert_eq!(shown(&mut c, "SELECT LOWER(id) FROM granted.p").await, "1");
    assert_eq!(
        psql(
            &shared(),
            "pg1",
            "SELECT count(*) FROM pg_roles WHERE rolname LIKE 'shardwright%' AND rolsuper"
        ),
        "0"
    );
}

#[tokio::test]
async fn repeatable_read_has_snapshots_but_no_writes() {
    let (mut a, mut b) = two_sessions("isolated").await;
    run(
        &mut a,
        &[
            "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
            "START TRANSACTION WITH CONSISTENT SNAPSHOT",
        ],
    )
    .await;
    run(
        &mut b,
        &[
            "BEGIN",
            "UPDATE p SET v = 1",
            "UPDATE m SET v = 1",
            "COMMIT",
        ],
    )
    .await;
    assert_eq!(shown(&mut a, "SELECT p.v, m.v FROM p, m").await, "0,0");
    let (code, text) = error_of(&mut a, "UPDATE p SET v = 2").await;
    assert!(code == 1235 && text.contains("READ COMMITTED"), "{text}");
}

#[tokio::test]
async fn a_deadlock_across_the_engines_has_one_victim() {
    let (mut a, mut b) = two_sessions("deadlocked").await;
    run(&mut a, &["BEGIN", "UPDATE p SET v = v + 1"]).await;
    run(&mut b, &["BEGIN", "UPDATE m SET v = v + 1"]).await;
    let results = tokio::join!(
        a.query_drop("UPDATE m SET v = v + 1"),
        b.query_drop("UPDATE p SET v = v + 1")
    );
    let errors = Vec::from_iter([results.0, results.1].into_iter().filter_map(Result::err));
    assert!(
        matches!(&errors[..], [mysql_async::Error::Server(e)] if e.code == 1213),
        "{errors:?}"
    );
    run(&mut a, &["COMMIT"]).await;
    run(&mut b, &["COMMIT"]).await;
    assert_eq!(shown(&mut a, "SELECT p.v, m.v FROM p, m").await, "1,1");
}

#[tokio::test]
async fn kill_and_lock_timeouts_end_only_the_statement() {
    let (mut a, mut b) = two_sessions("killed").await;
    run(&mut a, &["BEGIN", "UPDATE p SET v = 1"]).await;
    run(&mut b, &["BEGIN", "INSERT INTO p VALUES (2, 0)"]).await;
    let kill = format!("KILL QUERY {}", b.id());
    let killer = async {
        until_blocked("killed").await;
        a.query_drop(kill).await.unwrap();
    };
    assert_eq!(
        tokio::join!(error_of(&mut b, "UPDATE p SET v = 5"), killer)
            .0
            .0,
        1317
    );
    run(&mut b, &["SET innodb_lock_wait_timeout = 1"]).await;
    assert_eq!(error_of(&mut b, "SELECT * FROM p FOR UPDATE").await.0, 1205);
    run(&mut b, &["COMMIT"]).await;
    assert_eq!(
        shown(&mut a, "SELECT * FROM p ORDER BY id").await,
        "1,1;2,0"
    );
}

#[tokio::test]
async fn explain_shard_shows_the_translation_or_why_there_is_none() {
    let (mut c, _) = two_sessions("explained").await;
    let plan = shown(&mut c, "EXPLAIN SHARD SELECT v FROM p WHERE id = 1").await;
    assert!(
        plan.contains(r#"postgresql sql,SELECT t1."v"::text FROM "explained"."p""#),
        "{plan}"
    );
    let plan = shown(&mut c, "EXPLAIN SHARD SELECT v / 2 FROM p").await;
    assert!(
        plan.contains("not translated,") && plan.contains("a division"),
        "{plan}"
    );
    let table =
        "CREATE TABLE h (id INT PRIMARY KEY, s CHAR(9), d DATE) SHARD BY HASH (id) ON (pg1, pg2)";
    run(&mut c, &[table]).await;
    for (sql, expected) in [
        (
            "SELECT id FROM h WHERE d > NOW() - INTERVAL 1 DAY",
            "postgresql sql,",
        ),
        ("SELECT id FROM h ORDER BY s", "the function WEIGHT_STRING"),
    ] {
        let plan = shown(&mut c, &format!("EXPLAIN SHARD {sql}")).await;
        assert!(plan.contains(expected), "{plan}");
    }
}

#[tokio::test]
async fn subqueries_see_what_the_awaited_writer_commits() {
    let (mut a, mut b) = two_sessions("awaited").await;
    run(&mut a, &["CREATE TABLE item (v INT)"]).await;
    for (write, expected) in [
        (
            "UPDATE p SET v = (SELECT COUNT(*) FROM item) WHERE id = 1",
            "1",
        ),
        (
            "UPDATE p SET v = (SELECT MAX(v) + 1 FROM p) WHERE id = 1",
            "12",
        ),
        (
            "DELETE FROM p WHERE id IN (SELECT id FROM p WHERE v = 12)",
            "22",
        ),
    ] {
        run(
            &mut a,
            &[
                "BEGIN",
                "UPDATE p SET v = v + 10",
                "INSERT INTO item VALUES (1)",
            ],
        )
        .await;
        let commit = async {
            until_blocked("awaited").await;
            run(&mut a, &["COMMIT"]).await;
        };
        tokio::join!(b.query_drop(write), commit).0.unwrap();
        assert_eq!(shown(&mut a, "SELECT v FROM p").await, expected, "{write}");
    }
    assert_eq!(
        error_of(&mut a, "CHECKSUM TABLE p").await.0,
        super::NOT_ON_POSTGRES
    );
}

#[tokio::test]
async fn a_row_that_the_awaited_writer_replaces_is_found() {
    let (mut a, mut b) = two_sessions("replaced").await;
    // Statements with DIV are gathered.
    for (sql, result, after) in [
        ("SELECT v FROM p WHERE id = 1 FOR UPDATE", "10", "10"),
        ("SELECT v DIV 1 FROM p LOCK IN SHARE MODE", "10", "10"),
        ("UPDATE p SET v = v + 1 WHERE id = 1", "", "11"),
        ("UPDATE p SET v = v DIV 1 + 1", "", "11"),
        (
            "INSERT INTO p VALUES (1, 0) ON DUPLICATE KEY UPDATE v = v + 1",
            "",
            "11",
        ),
        ("DELETE FROM p WHERE id = 1", "", ""),
    ] {
        run(
            &mut a,
            &["BEGIN", "DELETE FROM p", "INSERT INTO p VALUES (1, 10)"],
        )
        .await;
        let commit = async {
            until_blocked("replaced").await;
            run(&mut a, &["COMMIT"]).await;
        };
        assert_eq!(tokio::join!(shown(&mut b, sql), commit).0, result, "{sql}");
        assert_eq!(shown(&mut a, "SELECT v FROM p").await, after, "{sql}");
    }
}

#[tokio::test]
async fn upserts_succeed_while_their_row_keeps_being_replaced() {
    let (mut a, _) = two_sessions("contended").await;
    let session = async |statements: &[&str]| {
        let mut c = connect(shared().port).await;
        run(&mut c, &["USE contended"]).await;
        for _ in 0..30 {
            run(&mut c, statements).await;
        }
    };
    let replace = [
        "BEGIN",
        "INSERT INTO saved SELECT v FROM p FOR UPDATE",
        "DELETE FROM p",
        "INSERT INTO p SELECT 1, v + 1 FROM saved",
        "DELETE FROM saved",
        "COMMIT",
    ];
    run(&mut a, &["CREATE TABLE saved (v INT)"]).await;
    let upsert = ["INSERT INTO p VALUES (1, 0) ON DUPLICATE KEY UPDATE v = v + 1"];
    tokio::join!(
        session(&replace),
        session(&replace),
        session(&replace),
        session(&upsert)
    );
    assert_eq!(shown(&mut a, "SELECT v FROM p").await, "120");
}

#[tokio::test]
async fn explain_shard_follows_a_schema_change_by_another_session() {
    // Enough sessions to reach several worker threads, each of which caches definitions.
    let mut all = vec![database(&shared(), "reexplained").await];
    for _ in 0..3 {
        all.push(connect(shared().port).await);
    }
    for change in [
        "CREATE TABLE t (id INT PRIMARY KEY)",
        "ALTER TABLE t ADD v INT",
    ] {
        run(&mut all[0], &[change]).await;
        for c in &mut all {
            let plan = shown(c, "EXPLAIN SHARD SELECT id FROM reexplained.t").await;
            assert!(plan.contains("postgresql sql"), "{change}: {plan}");
        }
    }
}
