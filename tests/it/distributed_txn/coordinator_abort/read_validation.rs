//! No transaction commits on a provisional change that it has read under a lock, or as the source of a write.

use super::{abort_commit, direct, two_sessions};
use crate::distributed_txn::atomic::wait_for;
use crate::distributed_txn::undo::fixture::delete_lock_records;
use crate::harness::cluster::error_of;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, Row};

const CREDIT: &str = "UPDATE t SET v = 100 WHERE id = 2";
const PAYOUT: &str = "INSERT INTO payout VALUES (1, 100)";

async fn sessions() -> [Conn; 2] {
    let [mut a, b] = two_sessions("compensating").await;
    run(
        &mut a,
        &["CREATE TABLE payout (id INT PRIMARY KEY, v INT) SHARD BY SINGLE ON s2"],
    )
    .await;
    [a, b]
}

/// Opens a transaction whose participant runs `change`.
async fn begin_transfer(c: &mut Conn, change: &str) {
    run(c, &["BEGIN", "UPDATE t SET v = -100 WHERE id = 1", change]).await;
}

async fn assert_undone(c: &mut Conn, sql: &str, case: &str) {
    let result = c.query::<Row, _>(sql).await;
    assert!(
        matches!(&result, Err(Error::Server(e)) if e.code == 1213 && e.message.contains("may have read")),
        "{case}: {result:?}"
    );
    assert_eq!(
        c.query_first("SELECT COUNT(*) FROM payout").await.unwrap(),
        Some(0),
        "{case}"
    );
}

#[tokio::test]
async fn a_transaction_rolls_back_if_what_it_has_read_is_undone() {
    let [mut a, mut b] = sessions().await;
    run(
        &mut b,
        &["SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED"],
    )
    .await;
    let delete = "DELETE FROM t WHERE id = 2";
    for (change, read) in [
        // The undo waits for the reader's lock.
        (CREDIT, "SELECT v FROM t WHERE id = 2 FOR UPDATE"),
        (
            "INSERT INTO t VALUES (20, 0)",
            "INSERT IGNORE INTO t VALUES (20, 1)",
        ),
        // These lock nothing that the undo needs.
        (delete, "SELECT v FROM t WHERE id = 2 FOR UPDATE"),
        (delete, "UPDATE t SET v = 1 WHERE id = 2"),
        (CREDIT, "SELECT v FROM t WHERE id = 2"),
        (
            CREDIT,
            "INSERT INTO payout SELECT id, v FROM t WHERE id = 2",
        ),
    ] {
        begin_transfer(&mut a, change).await;
        let (begin, begun) = tokio::sync::oneshot::channel();
        let (end, ended) = tokio::sync::oneshot::channel();
        let aborting = abort_commit(&mut a, async {
            begin.send(()).unwrap();
            ended.await.unwrap()
        });
        tokio::join!(aborting, async {
            begun.await.unwrap();
            run(&mut b, &["BEGIN", PAYOUT, read]).await;
            end.send(()).unwrap();
            assert_undone(&mut b, "COMMIT", read).await;
        });
    }
    // The undo has ended before COMMIT.
    begin_transfer(&mut a, CREDIT).await;
    abort_commit(
        &mut a,
        run(&mut b, &["BEGIN", PAYOUT, "SELECT v FROM t WHERE id = 2"]),
    )
    .await;
    assert_undone(&mut b, "COMMIT", "a finished undo").await;
    // Earlier undos, and those of other tables, do not count.
    run(
        &mut b,
        &["BEGIN", "SELECT v FROM t WHERE id = 2 FOR UPDATE", "COMMIT"],
    )
    .await;
    begin_transfer(&mut a, CREDIT).await;
    abort_commit(
        &mut a,
        run(
            &mut b,
            &["BEGIN", "SELECT v FROM payout FOR UPDATE", PAYOUT],
        ),
    )
    .await;
    run(&mut b, &["COMMIT"]).await;
}

#[tokio::test]
async fn a_snapshot_that_began_before_the_lock_is_validated_from_its_start() {
    let [mut a, mut b] = sessions().await;
    for first in [
        "SELECT v FROM t WHERE id = 2",
        "EXPLAIN SELECT v FROM t WHERE id = 2",
    ] {
        begin_transfer(&mut a, CREDIT).await;
        abort_commit(&mut a, run(&mut b, &["BEGIN", first])).await;
        run(&mut b, &[PAYOUT, "SELECT v FROM t WHERE id = 2"]).await;
        assert_undone(&mut b, "COMMIT", first).await;
    }
}

#[tokio::test]
async fn a_routine_that_only_reads_starts_the_snapshot_of_every_shard() {
    let [mut a, mut b] = sessions().await;
    let procedure = "CREATE PROCEDURE balance (account INT) SELECT v FROM t WHERE id = account";
    run(
        &mut b,
        &[
            procedure,
            "SET shardwright_consistent_read = ON",
            "BEGIN",
            "CALL balance(1)",
        ],
    )
    .await;
    begin_transfer(&mut a, CREDIT).await;
    run(&mut a, &["COMMIT"]).await;
    assert_eq!(
        b.query_first("SELECT SUM(v) FROM t").await.unwrap(),
        Some(0)
    );
}

#[tokio::test]
async fn a_read_beside_a_transaction_does_not_wait_for_it_forever() {
    let [mut a, mut b] = sessions().await;
    let level = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
    run(
        &mut b,
        &[
            level,
            "SET shardwright_consistent_read = ON",
            "BEGIN",
            "SELECT v FROM t WHERE id = 1",
        ],
    )
    .await;
    let mut shard = direct(&mut a, 0).await;
    let waiters = "SELECT COUNT(*) FROM information_schema.processlist \
                   WHERE db = DATABASE() AND state LIKE '%metadata lock'";
    tokio::join!(
        run(&mut a, &["LOCK TABLES t WRITE", "UNLOCK TABLES"]),
        async {
            wait_for(&mut shard, waiters, 1).await;
            assert_eq!(error_of(&mut b, "SELECT v FROM t").await.0, 1205);
            run(&mut b, &["COMMIT"]).await;
        }
    );
}

#[tokio::test]
async fn autocommit_statements_fail_beside_a_blocked_undo_of_their_table() {
    let [mut a, mut b] = sessions().await;
    let trigger = "CREATE TRIGGER far.copies BEFORE INSERT ON far.request FOR EACH ROW \
                   SET NEW.id = (SELECT v FROM far.source)";
    let setup = [
        "CREATE DATABASE far DEFAULT SHARD s2",
        "CREATE TABLE far.source (id INT PRIMARY KEY, v INT)",
        "CREATE TABLE far.request (id INT PRIMARY KEY)",
        "INSERT INTO far.source VALUES (1, 0)",
    ];
    run(&mut a, &setup).await;
    begin_transfer(&mut a, "UPDATE far.source SET v = 100").await;
    let mut shard = direct(&mut b, 1).await;
    let (_, gid) = abort_commit(&mut a, async {
        delete_lock_records(&mut shard).await;
        run(&mut shard, &["UPDATE far.source SET v = 7"]).await;
    })
    .await;
    let copy = "INSERT INTO payout SELECT * FROM far.source";
    run(
        &mut b,
        &[trigger, &format!("PREPARE copying FROM '{copy}'")],
    )
    .await;
    for sql in [
        copy,
        &format!("{copy} RETURNING id"),
        &format!("SET STATEMENT max_statement_time = 100 FOR {copy}"),
        "EXECUTE copying",
        "INSERT INTO far.request VALUES (1)",
        "INSERT INTO t VALUES (20, (SELECT v FROM far.source))",
        "UPDATE t JOIN far.source USING (id) SET t.v = source.v",
        "UPDATE far.source SET v = 1 WHERE id = 1 AND v = 0",
        "INSERT INTO far.source VALUES (1, 0)",
    ] {
        assert_undone(&mut b, sql, sql).await;
    }
    run(&mut a, &["SET shardwright_consistent_read = ON"]).await;
    assert_undone(&mut a, "SELECT v FROM far.source", "an atomic read").await;
    run(&mut b, &["UPDATE t SET v = 1 WHERE v = 0"]).await;
    // The server commits the statements of a procedure by itself.
    run(
        &mut b,
        &["CREATE PROCEDURE far.copy () INSERT INTO request VALUES (1)"],
    )
    .await;
    let (code, text) = error_of(&mut b, "CALL far.copy()").await;
    assert!(code == 1180 && text.contains("has committed"), "{text}");
    run(&mut b, &["CREATE TABLE far.log (v INT) ENGINE = MyISAM"]).await;
    let (code, text) = error_of(&mut b, "INSERT INTO far.log SELECT v FROM far.source").await;
    assert_eq!(code, 1180, "{text}");
    run(
        &mut b,
        &[
            &format!("RESOLVE TRANSACTION '{gid}' UNDO"),
            "DELETE FROM payout",
            copy,
        ],
    )
    .await;
}
