//! KILL QUERY, timeouts and shard loss: which state a session retains, and which locks are released
//! immediately.

use crate::harness::cluster::{Cluster, connect, database, error_of, shared};
use crate::harness::wait::{
    DEADLINE, IN_SLEEP, IN_TABLE_LOCK_WAIT, ShardMonitor, eventually, until_row_lock_waits,
    until_statements, within_deadline,
};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

async fn run(c: &mut Conn, statements: &[&str]) {
    for sql in statements {
        let done = c.query_drop(*sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

async fn session(port: u16, db: &str) -> Conn {
    let mut c = connect(port).await;
    c.query_drop(format!("USE {db}")).await.unwrap();
    c
}

async fn setup() -> (Conn, String) {
    let (mut c, db) = database().await;
    run(
        &mut c,
        &[
            "CREATE TABLE t (k INT PRIMARY KEY, v INT) SHARD BY HASH (k)",
            "INSERT INTO t VALUES (1,1),(2,2),(3,3),(4,4),(5,5),(6,6),(7,7),(8,8)",
            "CREATE TABLE s (k INT PRIMARY KEY, v INT)",
            "INSERT INTO s VALUES (1,1),(2,2)",
        ],
    )
    .await;
    (c, db)
}

/// Runs a statement, sends KILL QUERY once `blocked` completes, and returns the error code.
async fn run_and_kill(
    c: &mut Conn,
    other: &mut Conn,
    sql: &str,
    blocked: impl Future<Output = ()>,
) -> u16 {
    let kill = format!("KILL QUERY {}", c.id());
    let kill = async {
        blocked.await;
        other.query_drop(kill).await.unwrap();
    };
    tokio::join!(within_deadline(sql, error_of(c, sql)), kill)
        .0
        .0
}

#[tokio::test]
async fn kill_query_keeps_the_sessions_locks() {
    let (mut c, db) = setup().await;
    let mut other = session(shared().port, &db).await;
    run(
        &mut c,
        &[
            "SELECT GET_LOCK('kept', 0)",
            "CREATE TEMPORARY TABLE tt (a INT)",
        ],
    )
    .await;
    let sleeping = || until_statements(shared(), &db, IN_SLEEP, 1);
    run_and_kill(
        &mut c,
        &mut other,
        "SELECT k, SLEEP(600) FROM s",
        sleeping(),
    )
    .await;
    run(&mut c, &["INSERT INTO tt VALUES (1)"]).await;
    let free: Option<u8> = other
        .query_first("SELECT IS_FREE_LOCK('kept')")
        .await
        .unwrap();
    assert_eq!(free, Some(0));
    run(
        &mut c,
        &["SELECT RELEASE_ALL_LOCKS()", "LOCK TABLES s WRITE"],
    )
    .await;
    run_and_kill(
        &mut c,
        &mut other,
        "SELECT k, SLEEP(600) FROM s",
        sleeping(),
    )
    .await;
    run(&mut other, &["SET lock_wait_timeout = 1"]).await;
    let waits = error_of(&mut other, "UPDATE s SET v = v + 100 WHERE k = 1").await;
    assert_eq!(waits.0, 1205);
    run(&mut c, &["UNLOCK TABLES"]).await;
}

#[tokio::test]
async fn killed_cross_shard_write_rolls_back_only_the_statement() {
    let (mut c, db) = setup().await;
    let mut holder = session(shared().port, &db).await;
    let mut other = session(shared().port, &db).await;
    run(
        &mut holder,
        &["BEGIN", "SELECT * FROM t WHERE k = 7 FOR UPDATE"],
    )
    .await;
    run(&mut c, &["BEGIN", "UPDATE t SET v = v + 100 WHERE k = 1"]).await;
    let blocked = until_row_lock_waits(shared(), &db, 1);
    let code = run_and_kill(&mut c, &mut other, "UPDATE t SET v = v + 1", blocked).await;
    assert_eq!(code, 1317);
    run(&mut holder, &["ROLLBACK"]).await;
    run(&mut c, &["COMMIT"]).await;
    let sum: Option<u32> = other.query_first("SELECT SUM(v) FROM t").await.unwrap();
    assert_eq!(sum, Some(136));
}

#[tokio::test]
async fn killed_staged_write_releases_its_row_locks() {
    let (mut c, db) = setup().await;
    let mut holder = session(shared().port, &db).await;
    let mut other = session(shared().port, &db).await;
    run(
        &mut holder,
        &["BEGIN", "SELECT * FROM t WHERE k = 7 FOR UPDATE"],
    )
    .await;
    run_and_kill(
        &mut c,
        &mut other,
        "UPDATE t SET v = v + 1 ORDER BY k LIMIT 7",
        until_row_lock_waits(shared(), &db, 1),
    )
    .await;
    run(&mut other, &["SET innodb_lock_wait_timeout = 5"]).await;
    for k in [1, 2, 3, 4, 5, 6, 8] {
        run(
            &mut other,
            &[&format!("UPDATE t SET v = v + 1 WHERE k = {k}")],
        )
        .await;
    }
    run(&mut holder, &["ROLLBACK"]).await;
}

#[tokio::test]
async fn transaction_keeps_its_initial_isolation_level() {
    let (mut c, db) = setup().await;
    let mut other = session(shared().port, &db).await;
    run(&mut other, &["SET innodb_lock_wait_timeout = 1"]).await;
    run(
        &mut c,
        &[
            "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE",
            "BEGIN",
            "SELECT v FROM t WHERE k = 1",
            "COMMIT AND CHAIN",
            "SELECT v FROM t WHERE k = 1",
        ],
    )
    .await;
    assert_eq!(
        error_of(&mut other, "UPDATE t SET v = 100 WHERE k = 1")
            .await
            .0,
        1205
    );
    run(
        &mut c,
        &[
            "COMMIT",
            "BEGIN",
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
        ],
    )
    .await;
    let sum = "SELECT SUM(v) FROM t";
    assert_eq!(c.query_first(sum).await.unwrap(), Some(36));
    run(&mut other, &["UPDATE t SET v = v + 100"]).await;
    assert_eq!(c.query_first(sum).await.unwrap(), Some(36));
    run(&mut c, &["COMMIT", "BEGIN"]).await;
    assert_eq!(c.query_first(sum).await.unwrap(), Some(836));
    run(&mut other, &["UPDATE t SET v = v - 100"]).await;
    assert_eq!(c.query_first(sum).await.unwrap(), Some(36));
}

#[tokio::test]
async fn session_is_closed_when_a_shard_with_its_state_is_lost() {
    let cluster = Cluster::start("lost-locks", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(
        &mut c,
        &[
            "CREATE DATABASE d",
            "USE d",
            "CREATE TABLE t (k INT PRIMARY KEY, v INT) SHARD BY HASH (k)",
            "INSERT INTO t VALUES (1,1),(2,2),(3,3),(4,4)",
            "CREATE TABLE u (k INT PRIMARY KEY, v INT) SHARD BY HASH (k)",
            "INSERT INTO u VALUES (1,1),(2,2),(3,3),(4,4)",
            "CREATE DATABASE e DEFAULT SHARD s2",
            "CREATE PROCEDURE e.makes () CREATE TEMPORARY TABLE e.own (k INT)",
            "LOCK TABLES t WRITE",
            "SELECT v FROM t",
        ],
    )
    .await;
    let mut with_table = connect(cluster.port).await;
    run(&mut with_table, &["USE e", "CALL makes()"]).await;
    let mut in_transaction = connect(cluster.port).await;
    let begun = [
        "USE e",
        "CREATE TABLE one (k INT)",
        "BEGIN",
        "INSERT INTO one VALUES (1)",
    ];
    run(&mut in_transaction, &begun).await;
    cluster.kill_shard("s2");
    // After a plain connection error, the client would continue as if its transaction were still open.
    let merged = "SELECT MAX(v) FROM d.u";
    assert_eq!(error_of(&mut in_transaction, merged).await.0, 1213);
    // If the session continued, it would use permanent tables in place of its lost temporary ones.
    let elsewhere = "UPDATE d.t SET v = 3 WHERE k = 1";
    assert_eq!(error_of(&mut with_table, elsewhere).await.0, 1053);
    assert!(with_table.query_drop("SELECT 1").await.is_err());
    assert_eq!(error_of(&mut c, "UPDATE t SET v = v + 1").await.0, 1053);
    assert!(
        c.query_drop("UPDATE t SET v = 2 WHERE k = 1")
            .await
            .is_err()
    );
    cluster.stop();
}

#[tokio::test]
async fn blocked_ddl_applies_to_all_shards_or_none() {
    let (mut c, db) = setup().await;
    let mut reader = session(shared().port, &db).await;
    run(&mut c, &["SET lock_wait_timeout = 1"]).await;
    for k in 1..=8 {
        let read = format!("SELECT * FROM t WHERE k = {k}");
        run(&mut reader, &["BEGIN", &read]).await;
        for sql in [
            "TRUNCATE TABLE t",
            "ALTER TABLE t ADD COLUMN c INT DEFAULT 7",
            "CREATE UNIQUE INDEX i ON t (k, v)",
            "DROP TABLE t",
        ] {
            assert_eq!(error_of(&mut c, sql).await.0, 1205, "{sql}, read {k}");
        }
        let count: Option<u32> = reader.query_first("SELECT COUNT(*) FROM t").await.unwrap();
        assert_eq!(count, Some(8));
        run(&mut reader, &["COMMIT"]).await;
        if k == 4 {
            break;
        }
    }
    run(&mut c, &["TRUNCATE TABLE t"]).await;
    let count: Option<u32> = reader.query_first("SELECT COUNT(*) FROM t").await.unwrap();
    assert_eq!(count, Some(0));
    run(&mut c, &["DROP TABLE t"]).await;
}

/// TRUNCATE locks the table on one shard and waits for a reader on the other, which then reads from the
/// first.
#[tokio::test]
async fn truncate_and_a_reader_do_not_deadlock() {
    let (mut c, db) = setup().await;
    for (first, then) in [(1, 4), (4, 1), (3, 4), (4, 3), (1, 3), (3, 1)] {
        let mut reader = session(shared().port, &db).await;
        let read = format!("SELECT v FROM t WHERE k = {first}");
        run(&mut reader, &["BEGIN", &read]).await;
        let reads = async {
            until_statements(shared(), &db, IN_TABLE_LOCK_WAIT, 1).await;
            let read = format!("SELECT v FROM t WHERE k = {then}");
            run(&mut reader, &[&read, "COMMIT"]).await;
        };
        let both = async { tokio::join!(c.query_drop("TRUNCATE TABLE t"), reads).0 };
        let done = tokio::time::timeout(DEADLINE, both).await;
        done.expect("TRUNCATE and the reader deadlocked").unwrap();
        let again = "INSERT INTO t VALUES (1,1),(2,2),(3,3),(4,4),(5,5),(6,6),(7,7),(8,8)";
        run(&mut c, &[again]).await;
    }
}

#[tokio::test]
async fn set_transaction_applies_to_the_next_transaction() {
    let (mut c, _) = setup().await;
    for _ in 0..2 {
        run(
            &mut c,
            &[
                "BEGIN",
                "SET SESSION TRANSACTION READ ONLY",
                "COMMIT",
                "BEGIN",
            ],
        )
        .await;
        assert_eq!(
            error_of(&mut c, "UPDATE t SET v = 1 WHERE k = 1").await.0,
            1792
        );
        run(&mut c, &["ROLLBACK", "SET SESSION TRANSACTION READ WRITE"]).await;
    }
    // A refused write does not consume SET TRANSACTION; a gather does.
    let joined = "UPDATE t a JOIN t b ON a.v = b.v SET a.v = 1 WHERE a.k = 1";
    run(&mut c, &["SET TRANSACTION READ ONLY"]).await;
    for sql in [joined, "UPDATE t SET v = 99 WHERE k = 2"] {
        assert_eq!(error_of(&mut c, sql).await.0, 1792, "{sql}");
    }
    let gather = "SELECT COUNT(*) FROM t a JOIN s b ON a.v = b.v";
    run(
        &mut c,
        &[
            "SET TRANSACTION READ ONLY",
            gather,
            "UPDATE t SET v = v WHERE k = 1",
        ],
    )
    .await;
}

#[tokio::test]
async fn killed_statements_stop_running_on_the_shards() {
    let (mut c, db) = setup().await;
    let mut other = session(shared().port, &db).await;
    // Use many short sleeps: during a long one, the server would notice the closed connection by itself.
    run(&mut c, &["INSERT INTO t SELECT seq, seq FROM seq_9_to_999"]).await;
    let create = "CREATE TABLE made AS SELECT k, SLEEP(1) FROM t";
    let sleeping = until_statements(shared(), &db, IN_SLEEP, 1);
    assert!(run_and_kill(&mut c, &mut other, create, sleeping).await > 0);
    assert_eq!(error_of(&mut c, "SELECT * FROM made").await.0, 1146);

    let kill = format!("KILL {}", c.id());
    let gather = "SELECT SUM(SLEEP(1)) OVER (), 'in a gather' FROM t";
    let running = "INFO LIKE '%in a gather%'";
    let (result, ()) = tokio::join!(c.query_drop(gather), async {
        until_statements(shared(), &db, &format!("{running} AND {IN_SLEEP}"), 1).await;
        other.query_drop(&kill).await.unwrap();
    });
    assert!(result.is_err());
    let mut monitor = ShardMonitor::new(shared(), &db).await;
    eventually("the statement has ended on the shards", async || {
        monitor.statements(running).await.is_empty()
    })
    .await;
}

/// DDL waits for a transaction that holds the table on one shard before it starts on any shard.
#[tokio::test]
async fn ddl_killed_while_waiting_has_changed_nothing() {
    let (mut c, db) = setup().await;
    let mut other = session(shared().port, &db).await;
    for k in [1, 3, 4] {
        let mut reader = session(shared().port, &db).await;
        let read = format!("SELECT * FROM t WHERE k = {k}");
        run(&mut reader, &["BEGIN", &read]).await;
        let kill = format!("KILL QUERY {}", c.id());
        let ended = async {
            until_statements(shared(), &db, IN_TABLE_LOCK_WAIT, 1).await;
            run(&mut other, &[&kill]).await;
        };
        let alter = error_of(&mut c, "ALTER TABLE t ADD COLUMN c INT DEFAULT 7");
        let ((code, text), ()) = tokio::join!(alter, ended);
        assert_eq!(code, 1317, "{text}");
        let rows: Vec<(i32, i32)> = reader.query("SELECT * FROM t ORDER BY k").await.unwrap();
        assert_eq!(rows.len(), 8);
        run(&mut reader, &["COMMIT"]).await;
    }
}
