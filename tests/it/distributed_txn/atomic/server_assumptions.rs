//! Checks on a real server the behaviour that COMMIT, recovery, undo and the simulation's shard model
//! (`txn/tests/model`) assume. If a new server version behaves differently, the failing check names the
//! broken assumption.

use super::{RECOVERY_TIMEOUT, wait_for};
use crate::fault::shard_crash::ShardProcess;
use crate::harness::cluster::{Cluster, connect, connect_as, error_of, try_connect};
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, Row};
use std::time::{Duration, Instant};

pub(super) async fn session(port: u16) -> Conn {
    let mut c = connect(port).await;
    run(
        &mut c,
        &[
            "USE facts",
            "SET innodb_lock_wait_timeout = 1, lock_wait_timeout = 1",
        ],
    )
    .await;
    c
}

pub(super) async fn has(c: &mut Conn, id: u32) -> bool {
    let sql = format!("SELECT COUNT(*) FROM t WHERE id = {id}");
    c.query_first(sql).await.unwrap() == Some(1)
}

async fn prepare(c: &mut Conn, name: &str, statement: &str) {
    let [start, end, prepare] =
        ["START", "END", "PREPARE"].map(|verb| format!("XA {verb} '{name}'"));
    run(c, &[&start, statement, &end, &prepare]).await;
}

async fn count_prepared(c: &mut Conn) -> usize {
    c.query::<Row, _>("XA RECOVER").await.unwrap().len()
}

/// Commits or rolls back a prepared branch once the server has noticed that its connection is closed. Returns
/// the error code, or 0 on success.
async fn end(c: &mut Conn, sql: &str) -> u16 {
    let until = Instant::now() + RECOVERY_TIMEOUT;
    loop {
        match c.query_drop(sql).await {
            Ok(()) => return 0,
            Err(Error::Server(e)) if e.code != 1397 => return e.code,
            Err(e) => assert!(Instant::now() < until, "{sql}: {e}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// An INSERT of a key that an open transaction has written waits for that transaction, and its result is
/// final. A SELECT meanwhile finds no row.
async fn insert_reveals_the_outcome_of_a_commit(port: u16) {
    let mut writer = session(port).await;
    let mut prober = session(port).await;
    let mut c = session(port).await;
    run(&mut prober, &["SET innodb_lock_wait_timeout = 30"]).await;
    for (id, end, is_taken) in [(1, "COMMIT", true), (2, "ROLLBACK", false)] {
        let insert = format!("INSERT INTO t VALUES ({id})");
        run(&mut writer, &["BEGIN", &insert]).await;
        assert!(!has(&mut prober, id).await);
        let waits =
            format!("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO = '{insert}'");
        let (result, ()) = tokio::join!(prober.query_drop(&insert), async {
            wait_for(&mut c, &waits, 1).await;
            run(&mut writer, &[end]).await;
        });
        assert_eq!(
            matches!(&result, Err(Error::Server(e)) if e.code == 1062),
            is_taken,
            "{result:?}"
        );
        assert_eq!(error_of(&mut writer, &insert).await.0, 1062);
    }
}

/// A multi-statement packet stops at the first error, so no COMMIT follows a rejected commit record.
async fn multi_statement_packet_stops_at_first_error(port: u16) {
    let mut c = session(port).await;
    let mut other = session(port).await;
    run(&mut c, &["BEGIN", "INSERT INTO t VALUES (10)"]).await;
    assert_eq!(
        error_of(&mut c, "INSERT INTO t VALUES (10); COMMIT")
            .await
            .0,
        1062
    );
    assert!(!has(&mut other, 10).await);
    run(&mut c, &["ROLLBACK"]).await;
}

/// A prepared branch outlives its connection, keeps its locks, and its changes are invisible. While the
/// connection is open, MariaDB lists the branch but returns 1397 to other connections, so 1397 does not mean
/// that the branch has ended.
async fn prepared_branch_outlives_its_connection(port: u16, mariadb: bool) {
    let mut owner = session(port).await;
    let mut c = session(port).await;
    prepare(&mut owner, "a", "INSERT INTO t VALUES (20)").await;
    if mariadb {
        assert_eq!(error_of(&mut c, "XA COMMIT 'a'").await.0, 1397);
    }
    assert_eq!(count_prepared(&mut c).await, 1);
    owner.disconnect().await.unwrap();
    assert!(!has(&mut c, 20).await);
    for sql in ["INSERT INTO t VALUES (20)", "DROP TABLE t"] {
        assert_eq!(error_of(&mut c, sql).await.0, 1205, "{sql}");
    }
    assert_eq!(end(&mut c, "XA COMMIT 'a'").await, 0);
    assert!(has(&mut c, 20).await);
    assert_eq!(error_of(&mut c, "XA ROLLBACK 'a'").await.0, 1397);

    // A branch without changes may report "rolled back", and is then gone as well.
    let mut owner = session(port).await;
    prepare(&mut owner, "b", "SELECT * FROM t").await;
    owner.disconnect().await.unwrap();
    assert!([0, 1402].contains(&end(&mut c, "XA COMMIT 'b'").await));
    assert_eq!(count_prepared(&mut c).await, 0);
}

/// RENAME waits for an idle transaction that has only read the table, so a cutover must drain such
/// transactions first.
async fn open_reader_blocks_rename(port: u16) {
    let mut reader = session(port).await;
    let mut c = session(port).await;
    run(&mut reader, &["BEGIN", "SELECT * FROM t"]).await;
    assert_eq!(error_of(&mut c, "RENAME TABLE t TO u").await.0, 1205);
    run(&mut reader, &["COMMIT"]).await;
    run(&mut c, &["RENAME TABLE t TO u, u TO t"]).await;
}

/// A COMMIT rejected by `read_only` leaves no change. A locked account whose connection is killed can no
/// longer write.
async fn a_server_can_fence_a_writer(port: u16) {
    let mut c = session(port).await;
    run(
        &mut c,
        &[
            "CREATE USER writer@'127.0.0.1'",
            "GRANT ALL ON facts.* TO writer@'127.0.0.1'",
        ],
    )
    .await;
    let mut writer = connect_as(port, "writer", "").await;
    run(&mut writer, &["BEGIN", "INSERT INTO facts.t VALUES (30)"]).await;
    run(&mut c, &["SET GLOBAL read_only = 1"]).await;
    assert_eq!(error_of(&mut writer, "COMMIT").await.0, 1290);
    run(&mut c, &["SET GLOBAL read_only = 0"]).await;
    run(
        &mut writer,
        &["COMMIT", "BEGIN", "INSERT INTO facts.t VALUES (31)"],
    )
    .await;
    let kill = format!("KILL {}", writer.id());
    run(
        &mut c,
        &["ALTER USER writer@'127.0.0.1' ACCOUNT LOCK", &kill],
    )
    .await;
    assert!(writer.query_drop("COMMIT").await.is_err());
    assert!(try_connect(port, "writer", "").await.is_err());
    assert!(!has(&mut c, 30).await && !has(&mut c, 31).await);
}

/// A locking read of an absent row blocks other sessions' inserts only under REPEATABLE READ. Undo therefore
/// runs under READ COMMITTED, and triggers check for lock records by inserting them.
async fn absent_rows_are_locked_under_repeatable_read(port: u16) {
    let mut reader = session(port).await;
    let mut c = session(port).await;
    for (level, blocks) in [("REPEATABLE READ", true), ("READ COMMITTED", false)] {
        let level = format!("SET TRANSACTION ISOLATION LEVEL {level}");
        run(
            &mut reader,
            &[
                &level,
                "BEGIN",
                "SELECT * FROM t WHERE id = 40 LOCK IN SHARE MODE",
            ],
        )
        .await;
        assert_eq!(
            c.query_drop("INSERT INTO t VALUES (41)").await.is_err(),
            blocks,
            "{level}"
        );
        run(&mut reader, &["COMMIT"]).await;
    }
}

/// Triggers do not fire for cascaded deletes, so those rows get no before image. UUID_SHORT() orders the undo
/// log.
async fn triggers_miss_cascades(port: u16) {
    let mut c = session(port).await;
    let all = [
        "CREATE TABLE child (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES t (id) ON DELETE CASCADE)",
        "CREATE TRIGGER sees AFTER DELETE ON child FOR EACH ROW SET @seen = 1",
        "INSERT INTO t VALUES (50)",
        "INSERT INTO child VALUES (50)",
        "DELETE FROM t WHERE id = 50",
        "SET @first = UUID_SHORT()",
    ];
    run(&mut c, &all).await;
    let sql = "SELECT COUNT(*), @seen IS NULL, UUID_SHORT() > @first FROM child";
    assert_eq!(c.query_first(sql).await.unwrap(), Some((0, 1, 1)));
}

/// Checks all assumptions on a server that no other test uses. `crash` kills and restarts the server and
/// returns its port.
pub async fn check_all(port: u16, mariadb: bool, crash: impl FnOnce() -> u16) {
    let table = "CREATE TABLE facts.t (id INT PRIMARY KEY) ENGINE=InnoDB";
    run(&mut connect(port).await, &["CREATE DATABASE facts", table]).await;
    insert_reveals_the_outcome_of_a_commit(port).await;
    multi_statement_packet_stops_at_first_error(port).await;
    prepared_branch_outlives_its_connection(port, mariadb).await;
    a_server_can_fence_a_writer(port).await;
    absent_rows_are_locked_under_repeatable_read(port).await;
    triggers_miss_cascades(port).await;
    open_reader_blocks_rename(port).await;

    // Prepared and committed changes survive a crash, and nothing else does.
    let mut prepared = session(port).await;
    let mut open = session(port).await;
    run(
        &mut open,
        &[
            "INSERT INTO t VALUES (60)",
            "BEGIN",
            "INSERT INTO t VALUES (61)",
        ],
    )
    .await;
    prepare(&mut prepared, "c", "INSERT INTO t VALUES (62)").await;
    let port = crash();
    eventually("the server has restarted", async || {
        try_connect(port, "root", "").await.is_ok()
    })
    .await;
    let mut c = session(port).await;
    assert!(has(&mut c, 60).await && !has(&mut c, 61).await && !has(&mut c, 62).await);
    run(&mut c, &["XA COMMIT 'c'"]).await;
    assert!(has(&mut c, 62).await);
}

#[tokio::test]
async fn mariadb_meets_the_assumptions_of_transactions() {
    let cluster = Cluster::start("facts", 1, &[]);
    let crash = || {
        ShardProcess::of(&cluster, "s1").kill_and_start();
        cluster.shard_port
    };
    check_all(cluster.shard_port, true, crash).await;
    cluster.stop();
}
