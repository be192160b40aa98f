//! KILL QUERY, time limits and lost shards: what a session keeps, and what others can have at once.

use crate::cluster::{Cluster, connect, database, error_of, shared};
use crate::wait::{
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

async fn more(port: u16, db: &str) -> Conn {
    let mut c = connect(port).await;
    c.query_drop(format!("USE {db}")).await.unwrap();
    c
}

async fn eight() -> (Conn, String) {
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
async fn killed(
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
async fn a_killed_statement_leaves_the_session_its_locks() {
    let (mut c, db) = eight().await;
    let mut other = more(shared().port, &db).await;
    run(
        &mut c,
        &[
            "SELECT GET_LOCK('kept', 0)",
            "CREATE TEMPORARY TABLE tt (a INT)",
        ],
    )
    .await;
    let sleeping = || until_statements(shared(), &db, IN_SLEEP, 1);
    killed(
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
    killed(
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
async fn a_killed_write_to_several_shards_is_undone_alone() {
    let (mut c, db) = eight().await;
    let mut holder = more(shared().port, &db).await;
    let mut other = more(shared().port, &db).await;
    run(
        &mut holder,
        &["BEGIN", "SELECT * FROM t WHERE k = 7 FOR UPDATE"],
    )
    .await;
    run(&mut c, &["BEGIN", "UPDATE t SET v = v + 100 WHERE k = 1"]).await;
    let blocked = until_row_lock_waits(shared(), &db, 1);
    let code = killed(&mut c, &mut other, "UPDATE t SET v = v + 1", blocked).await;
    assert_eq!(code, 1317);
    run(&mut holder, &["ROLLBACK"]).await;
    run(&mut c, &["COMMIT"]).await;
    let sum: Option<u32> = other.query_first("SELECT SUM(v) FROM t").await.unwrap();
    assert_eq!(sum, Some(136));
}

#[tokio::test]
async fn a_killed_copy_lets_others_have_the_rows() {
    let (mut c, db) = eight().await;
    let mut holder = more(shared().port, &db).await;
    let mut other = more(shared().port, &db).await;
    run(
        &mut holder,
        &["BEGIN", "SELECT * FROM t WHERE k = 7 FOR UPDATE"],
    )
    .await;
    killed(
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
async fn a_transaction_stays_as_isolated_as_it_began() {
    let (mut c, db) = eight().await;
    let mut other = more(shared().port, &db).await;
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
async fn a_session_ends_with_its_locks() {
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
    // With the error of a lost connection, it would go on as if the transaction were open.
    let merged = "SELECT MAX(v) FROM d.u";
    assert_eq!(error_of(&mut in_transaction, merged).await.0, 1213);
    // It would go on with permanent tables of the same names.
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
async fn a_table_is_emptied_everywhere_or_nowhere() {
    let (mut c, db) = eight().await;
    let mut reader = more(shared().port, &db).await;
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

/// The emptying has the table on one shard and waits for the other, whose user asks for the first.
#[tokio::test]
async fn emptying_a_table_and_reading_it_do_not_wait_for_each_other() {
    let (mut c, db) = eight().await;
    for (first, then) in [(1, 4), (4, 1), (3, 4), (4, 3), (1, 3), (3, 1)] {
        let mut reader = more(shared().port, &db).await;
        let read = format!("SELECT v FROM t WHERE k = {first}");
        run(&mut reader, &["BEGIN", &read]).await;
        let reads = async {
            until_statements(shared(), &db, IN_TABLE_LOCK_WAIT, 1).await;
            let read = format!("SELECT v FROM t WHERE k = {then}");
            run(&mut reader, &[&read, "COMMIT"]).await;
        };
        let both = async { tokio::join!(c.query_drop("TRUNCATE TABLE t"), reads).0 };
        let done = tokio::time::timeout(DEADLINE, both).await;
        done.expect("neither waits for ever").unwrap();
        let again = "INSERT INTO t VALUES (1,1),(2,2),(3,3),(4,4),(5,5),(6,6),(7,7),(8,8)";
        run(&mut c, &[again]).await;
    }
}

#[tokio::test]
async fn what_was_said_of_later_transactions_is_for_the_next_one() {
    let (mut c, _) = eight().await;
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
    // A write that is refused leaves it for the next one, a read on copies uses it up.
    let joined = "UPDATE t a JOIN t b ON a.v = b.v SET a.v = 1 WHERE a.k = 1";
    run(&mut c, &["SET TRANSACTION READ ONLY"]).await;
    for sql in [joined, "UPDATE t SET v = 99 WHERE k = 2"] {
        assert_eq!(error_of(&mut c, sql).await.0, 1792, "{sql}");
    }
    let copies = "SELECT COUNT(*) FROM t a JOIN s b ON a.v = b.v";
    run(
        &mut c,
        &[
            "SET TRANSACTION READ ONLY",
            copies,
            "UPDATE t SET v = v WHERE k = 1",
        ],
    )
    .await;
}

#[tokio::test]
async fn nothing_goes_on_for_a_session_that_was_ended() {
    let (mut c, db) = eight().await;
    let mut other = more(shared().port, &db).await;
    // Many short sleeps: during a long one, the server would itself notice that its client is gone.
    run(&mut c, &["INSERT INTO t SELECT seq, seq FROM seq_9_to_999"]).await;
    let made = "CREATE TABLE made AS SELECT k, SLEEP(1) FROM t";
    let sleeping = until_statements(shared(), &db, IN_SLEEP, 1);
    assert!(killed(&mut c, &mut other, made, sleeping).await > 0);
    assert_eq!(error_of(&mut c, "SELECT * FROM made").await.0, 1146);

    let kill = format!("KILL {}", c.id());
    let on_copies = "SELECT SUM(SLEEP(1)) OVER (), 'on copies' FROM t";
    let running = "INFO LIKE '%on copies%'";
    let (ended, ()) = tokio::join!(c.query_drop(on_copies), async {
        until_statements(shared(), &db, &format!("{running} AND {IN_SLEEP}"), 1).await;
        other.query_drop(&kill).await.unwrap();
    });
    assert!(ended.is_err());
    let mut monitor = ShardMonitor::new(shared(), &db).await;
    eventually("the statement has ended on the shards", async || {
        monitor.statements(running).await.is_empty()
    })
    .await;
}

/// A change of structure waits on the shard that a transaction keeps busy, before it begins on another.
#[tokio::test]
async fn a_change_of_structure_that_waits_has_done_nothing() {
    let (mut c, db) = eight().await;
    let mut other = more(shared().port, &db).await;
    for k in [1, 3, 4] {
        let mut reader = more(shared().port, &db).await;
        let read = format!("SELECT * FROM t WHERE k = {k}");
        run(&mut reader, &["BEGIN", &read]).await;
        let kill = format!("KILL QUERY {}", c.id());
        let ended = async {
            let blocked = format!("INFO LIKE '%ALTER TABLE%' AND {IN_TABLE_LOCK_WAIT}");
            until_statements(shared(), &db, &blocked, 1).await;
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
