//! Locking reads over several shards lock the rows that one server locks.

use crate::cluster::{connect, database, error_of, plain, shared};
use crate::objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::Duration;

/// Rows of each table; their ids are 10, 20, ...
const ROWS: u32 = 200;

async fn fill(c: &mut Conn) {
    let rows: Vec<_> = (1..=ROWS).map(|n| format!("({n}0, {n}0, 0)")).collect();
    for table in ["t", "u"] {
        let make = format!(
            "CREATE TABLE {table} (id INT PRIMARY KEY, v INT, done INT, KEY (v)) COMMENT 'shard by hash(id)'"
        );
        let insert = format!("INSERT INTO {table} VALUES {}", rows.join(", "));
        run(c, &[&make, &insert, &format!("ANALYZE TABLE {table}")]).await;
    }
}

async fn session(port: u16, database: &str) -> Conn {
    let mut c = connect(port).await;
    run(&mut c, &[&format!("USE {database}")]).await;
    c
}

/// The rows of `t` and of `u` that others have locked.
async fn locked(c: &mut Conn) -> [Vec<u32>; 2] {
    let mut out = [Vec::new(), Vec::new()];
    for (table, out) in ["t", "u"].into_iter().zip(&mut out) {
        let sql = format!("SELECT id FROM {table} FORCE INDEX (PRIMARY) FOR UPDATE SKIP LOCKED");
        let free: Vec<u32> = c.query(sql).await.unwrap();
        out.extend((1..=ROWS).map(|n| n * 10).filter(|id| !free.contains(id)));
    }
    out
}

/// Two sessions of the proxy and two of a plain server, with the same rows.
async fn both() -> [(Conn, Conn); 2] {
    let (mut ours, db) = database().await;
    let mut theirs = connect(plain().shard_port).await;
    run(&mut theirs, &[&format!("CREATE DATABASE {db}; USE {db}")]).await;
    fill(&mut ours).await;
    fill(&mut theirs).await;
    [
        (ours, session(shared().port, &db).await),
        (theirs, session(plain().shard_port, &db).await),
    ]
}

/// The answer of a statement, and what it has locked.
async fn effect(
    (c, other): &mut (Conn, Conn),
    level: &str,
    sql: &str,
) -> (Vec<u32>, [Vec<u32>; 2]) {
    let level = format!("SET TRANSACTION ISOLATION LEVEL {level}");
    run(c, &[&level, "BEGIN"]).await;
    let rows = match sql.contains('?') {
        true => c.exec(sql, (500, 3)).await,
        false => c.query(sql).await,
    };
    let rows = rows.unwrap_or_else(|e| panic!("{sql}: {e}"));
    let locked = locked(other).await;
    run(c, &["ROLLBACK"]).await;
    (rows, locked)
}

#[tokio::test]
async fn limit_locks_the_first_rows_of_all_shards() {
    let [mut ours, mut theirs] = both().await;
    for sql in [
        "SELECT id FROM t ORDER BY id LIMIT 1 FOR UPDATE",
        "SELECT id FROM t ORDER BY id DESC LIMIT 8 LOCK IN SHARE MODE",
        "SELECT id FROM t ORDER BY v LIMIT 4, 5 FOR UPDATE NOWAIT",
        "SELECT id FROM t WHERE id > ? ORDER BY id LIMIT ? FOR UPDATE",
        "SELECT id FROM t WHERE done = 0 LIMIT 6 FOR UPDATE",
    ] {
        let level = "READ COMMITTED";
        assert_eq!(
            effect(&mut ours, level, sql).await,
            effect(&mut theirs, level, sql).await,
            "{sql}"
        );
        let (rows, [mut more, _]) = effect(&mut ours, "REPEATABLE READ", sql).await;
        let (expected, [needed, _]) = effect(&mut theirs, "REPEATABLE READ", sql).await;
        assert_eq!(rows, expected, "{sql}");
        assert!(needed.iter().all(|id| more.contains(id)), "{sql}: {more:?}");
        // That of the other shard, which has the lock on the gap in front of it.
        more.retain(|id| !needed.contains(id));
        assert_eq!(more.len(), 1, "{sql}: {more:?}");
    }
    let (c, other) = &mut ours;
    run(
        c,
        &["BEGIN", "SELECT id FROM t ORDER BY id LIMIT 2 FOR UPDATE"],
    )
    .await;
    for id in 11..=18 {
        let sql = format!(
            "SET STATEMENT innodb_lock_wait_timeout = 0 FOR INSERT INTO t VALUES ({id}, 0, 0)"
        );
        assert_eq!(error_of(other, &sql).await.0, 1205, "{id}");
    }
    // The look has not fixed the transaction's snapshot.
    run(other, &["UPDATE u SET done = 1"]).await;
    let done: Option<u32> = c.query_first("SELECT SUM(done) FROM u").await.unwrap();
    assert_eq!(done, Some(ROWS));
}

#[tokio::test]
async fn rows_that_change_between_look_and_lock_are_seen() {
    let (mut c, db) = database().await;
    fill(&mut c).await;
    let mut other = session(shared().port, &db).await;
    let first = "SELECT id FROM t WHERE done = 0 ORDER BY id LIMIT 4";
    let locking = format!("{first} FOR UPDATE");
    for level in ["READ COMMITTED", "REPEATABLE READ"] {
        let level = format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}");
        run(&mut c, &[&level]).await;
        for (n, end) in ["COMMIT", "ROLLBACK"].repeat(3).into_iter().enumerate() {
            let ids: Vec<u32> = other.query(first).await.unwrap();
            let hold = format!(
                "SELECT 1 FROM t WHERE id IN ({}, {}, {}) FOR UPDATE",
                ids[0], ids[1], ids[2]
            );
            let take = format!(
                "UPDATE t SET done = 1 WHERE id IN ({}, {})",
                ids[0],
                ids[1 + n / 2 % 2]
            );
            // A change that is committed comes behind the look, one that is taken back in front of it.
            let (before, behind) = if end == "COMMIT" {
                (&hold, &*take)
            } else {
                (&take, "DO 0")
            };
            run(&mut other, &["BEGIN", before]).await;
            run(&mut c, &["BEGIN"]).await;
            let meanwhile = async {
                tokio::time::sleep(Duration::from_millis(100)).await;
                run(&mut other, &[behind, end]).await;
            };
            let (rows, ()) = tokio::join!(c.query::<u32, _>(&locking), meanwhile);
            let expected: Vec<u32> = other.query(first).await.unwrap();
            assert_eq!(rows.unwrap(), expected, "{level}, {end}");
            let [held, _] = locked(&mut other).await;
            assert!(expected.iter().all(|id| held.contains(id)), "{held:?}");
            run(&mut c, &["ROLLBACK"]).await;
        }
        // Its own changes count.
        run(
            &mut c,
            &[
                "BEGIN",
                "INSERT INTO t VALUES (1, 0, 0), (2, 0, 0), (3, 0, 0), (4, 0, 0)",
            ],
        )
        .await;
        assert_eq!(c.query::<u32, _>(&locking).await.unwrap(), [1, 2, 3, 4]);
        run(&mut c, &["ROLLBACK"]).await;
    }
}

#[tokio::test]
async fn each_clause_locks_the_tables_of_its_own_select() {
    let [mut ours, mut theirs] = both().await;
    for sql in [
        "SELECT u.id FROM (SELECT * FROM t WHERE id = 30) d JOIN u ON u.v = d.id FOR UPDATE",
        "SELECT u.id FROM (SELECT * FROM t ORDER BY id LIMIT 3) d JOIN u ON u.id = d.v ORDER BY 1 FOR UPDATE",
        "SELECT u.id FROM (SELECT * FROM t WHERE id = 30 FOR UPDATE) d JOIN u ON u.id = d.v",
        "SELECT id FROM u WHERE id IN (SELECT v FROM t WHERE id = 30 FOR UPDATE)",
        "SELECT id FROM u WHERE id IN (SELECT v FROM t WHERE id = 30 FOR UPDATE) LOCK IN SHARE MODE",
        "WITH c AS (SELECT * FROM t WHERE id = 30) SELECT u.id FROM c JOIN u ON u.id = c.v FOR UPDATE",
        "(SELECT id FROM t WHERE id IN (10, 20, 30) FOR UPDATE) UNION (SELECT id FROM u WHERE v = 40) \
         ORDER BY 1",
    ] {
        let level = "READ COMMITTED";
        assert_eq!(
            effect(&mut ours, level, sql).await,
            effect(&mut theirs, level, sql).await,
            "{sql}"
        );
    }
    let twice = "SELECT id FROM t WHERE v = (SELECT MAX(v) FROM t) FOR UPDATE";
    assert_eq!(error_of(&mut ours.0, twice).await.0, 1235);
}
