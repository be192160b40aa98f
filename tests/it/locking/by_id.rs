//! Locking rows by an id that is not the sharding key, as ORMs do when they save an object.

use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::wait::until_row_lock_waits;
use crate::locking::locking_reads::{Site, sites};
use crate::query::compare::Pair;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Creates table `o` with rows 1 to 8, whose sharding keys equal their ids.
async fn fill(site: &Site) -> (Conn, Conn) {
    let (mut c, mut other) = site.pair().await;
    let create = "CREATE TABLE o (id BIGINT AUTO_INCREMENT PRIMARY KEY, u INT NOT NULL, v INT) \
                  COMMENT 'shard by hash(u)'";
    let insert = "INSERT INTO o (u) VALUES (1), (2), (3), (4), (5), (6), (7), (8)";
    run(&mut c, &[create, insert]).await;
    run(&mut other, &["SET innodb_lock_wait_timeout = 1"]).await;
    (c, other)
}

/// Checks that other sessions can insert on every shard and wait only for the locked row.
pub async fn no_gaps_are_locked(site: &Site) {
    let (mut c, mut other) = fill(site).await;
    for (begin, sql) in [
        ("BEGIN", "UPDATE o SET v = 1 WHERE id = ?"),
        (
            "BEGIN",
            "UPDATE o SET u = 8, v = 2 WHERE o.id = ? AND v IS NULL",
        ),
        ("BEGIN", "DELETE FROM o WHERE id IN (?, 8)"),
        ("BEGIN", "SELECT * FROM o WHERE id = ? LIMIT 1 FOR UPDATE"),
        (
            "SET autocommit = 0",
            "SELECT v FROM o WHERE ? = id LOCK IN SHARE MODE",
        ),
    ] {
        // Use the last row, so that other shards have no row after it.
        run(&mut c, &[begin]).await;
        c.exec_drop(sql, (8,)).await.expect(sql);
        let insert = "INSERT INTO o (u) VALUES (11), (12), (13), (14), (15), (16), (17), (18)";
        run(&mut other, &["BEGIN", insert, "ROLLBACK"]).await;
        let (code, _) =
            error_of(&mut other, "SELECT * FROM o WHERE id = 8 FOR UPDATE NOWAIT").await;
        assert!(matches!(code, 1205 | 3572), "{sql}: {code}");
        run(&mut c, &["ROLLBACK"]).await;
    }
}

#[tokio::test]
async fn shards_without_the_row_lock_nothing() {
    for site in &sites().await {
        no_gaps_are_locked(site).await;
    }
}

#[tokio::test]
async fn statements_by_id_match_a_single_server() {
    let mut pair = Pair::new("by_id").await;
    pair.file("by_id").await;
    pair.check(100);
}

#[tokio::test]
async fn row_that_moves_during_a_lock_wait_is_followed() {
    let [site, _] = sites().await;
    let (mut c, mut other) = fill(&site).await;
    // Whatever the placement, some of these keys are on another shard.
    for key in 2..=6 {
        run(
            &mut c,
            &["BEGIN", "SELECT * FROM o WHERE id = 1 FOR UPDATE"],
        )
        .await;
        run(&mut other, &["SET innodb_lock_wait_timeout = 20"]).await;
        let moves = async {
            until_row_lock_waits(crate::harness::cluster::shared(), &site.database, 1).await;
            run(
                &mut c,
                &[&format!("UPDATE o SET u = {key} WHERE id = 1"), "COMMIT"],
            )
            .await;
        };
        let update = format!("UPDATE o SET v = {key} WHERE id = 1");
        let (done, ()) = tokio::join!(other.query_drop(update), moves);
        done.unwrap();
        let row = c.query_first("SELECT u, v FROM o WHERE id = 1");
        assert_eq!(row.await.unwrap(), Some((key, key)));
    }
}

#[tokio::test]
async fn lookup_takes_no_snapshot_and_a_deadlock_rolls_back_the_transaction() {
    let [site, _] = sites().await;
    let (mut c, mut other) = fill(&site).await;
    run(&mut c, &["BEGIN", "UPDATE o SET v = 1 WHERE id = 1"]).await;
    for id in 2..=5 {
        run(
            &mut other,
            &[&format!("UPDATE o SET v = 5 WHERE id = {id}")],
        )
        .await;
    }
    let seen = c.query_first("SELECT COUNT(v) FROM o").await.unwrap();
    assert_eq!(seen, Some(5));
    run(&mut c, &["ROLLBACK"]).await;
    run(&mut other, &["SET innodb_lock_wait_timeout = 20"]).await;
    for id in 2..=5 {
        let update = |id: u32| format!("UPDATE o SET v = 0 WHERE id = {id}");
        run(&mut c, &["BEGIN", &update(1)]).await;
        run(&mut other, &["BEGIN", &update(id)]).await;
        let done = tokio::join!(c.query_drop(update(id)), other.query_drop(update(1)));
        let (error, victim) = match done {
            (Err(error), Ok(())) => (error, &mut c),
            (Ok(()), Err(error)) => (error, &mut other),
            both => panic!("{both:?}"),
        };
        assert!(
            matches!(&error, mysql_async::Error::Server(e) if e.code == 1213),
            "{error}"
        );
        let open = victim.query_first("SELECT @@in_transaction").await.unwrap();
        assert_eq!(open, Some(0));
        run(&mut c, &["ROLLBACK"]).await;
        run(&mut other, &["ROLLBACK"]).await;
    }
}

#[tokio::test]
async fn locked_row_is_followed_through_the_changes_of_its_transaction() {
    let [site, _] = sites().await;
    let (mut c, _) = fill(&site).await;
    for key in 2..=6 {
        let moves = format!("UPDATE o SET u = {key} WHERE id = 1");
        let insert = format!("INSERT INTO o VALUES (1, {key}, 10)");
        let steps: [(&[&str], (u32, u32)); 4] = [
            (&["BEGIN", "UPDATE o SET v = 0 WHERE id = 1"], (1, 1)),
            (&["SAVEPOINT a", &moves], (key, 2)),
            (&["ROLLBACK TO a"], (1, 2)),
            (&["DELETE FROM o WHERE id = 1", &insert], (key, 11)),
        ];
        for (statements, expected) in steps {
            run(&mut c, statements).await;
            run(&mut c, &["UPDATE o SET v = v + 1 WHERE id = 1"]).await;
            let row = c.query_first("SELECT u, v FROM o WHERE id = 1").await;
            assert_eq!(row.unwrap(), Some(expected), "{statements:?}");
        }
        run(&mut c, &["ROLLBACK"]).await;
    }
}

#[tokio::test]
async fn locked_row_is_reread_on_its_shard_unless_a_snapshot_may_have_it_elsewhere() {
    let [site, _] = sites().await;
    let (mut c, mut other) = fill(&site).await;
    let lock = "SELECT u FROM o WHERE id = 1 FOR UPDATE";
    let read = "SELECT u FROM o WHERE id = 1";
    for key in 2..=6 {
        run(&mut c, &["BEGIN", read]).await;
        run(
            &mut other,
            &[&format!("UPDATE o SET u = {key} WHERE id = 1")],
        )
        .await;
        assert_eq!(c.query_first(lock).await.unwrap(), Some(key));
        assert_eq!(c.query_first(read).await.unwrap(), Some(key - 1));
        run(&mut c, &["COMMIT"]).await;
    }
    // This mode refuses a second shard.
    let single = "SET shardwright_transaction_mode = single";
    let update = "UPDATE o SET v = 1 WHERE id = 1";
    run(&mut c, &[single, "BEGIN", lock, update]).await;
    run(&mut other, &["CREATE TABLE unrelated (id INT PRIMARY KEY)"]).await;
    run(&mut c, &[read, "COMMIT"]).await;
}

#[tokio::test]
async fn released_readers_leave_no_snapshot_or_metadata_lock() {
    let [site, _] = sites().await;
    let (mut c, mut other) = fill(&site).await;
    for (value, end) in [(1, "COMMIT"), (2, "ROLLBACK")] {
        let update = format!("UPDATE o SET v = {value} WHERE id = 1");
        run(&mut c, &["BEGIN", "SELECT * FROM o", end, &update]).await;
        let sum = other.query_first("SELECT SUM(v) FROM o").await;
        assert_eq!(sum.unwrap(), Some(value));
    }
    run(
        &mut c,
        &[
            "SET lock_wait_timeout = 20",
            "LOCK TABLES o WRITE",
            "UNLOCK TABLES",
        ],
    )
    .await;
}

#[tokio::test]
async fn rows_beyond_the_limit_stay_unlocked() {
    let [site, _] = sites().await;
    let (mut c, mut other) = fill(&site).await;
    run(&mut c, &["INSERT INTO o (u) VALUES (1), (1)"]).await;
    let take = "SELECT id FROM o WHERE id IN (1, 9, 10) ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED";
    for (c, id) in [(&mut c, 1), (&mut other, 9)] {
        run(c, &["BEGIN"]).await;
        assert_eq!(c.query_first(take).await.unwrap(), Some(id));
    }
}

#[tokio::test]
async fn undo_log_is_written_when_the_row_is_locked_first() {
    let cluster = Cluster::start("by-id", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(&mut c, &["CREATE DATABASE d"]).await;
    let site = Site {
        port: cluster.port,
        login: ("root", ""),
        database: "d".to_string(),
        is_mysql: false,
    };
    let (mut c, _) = fill(&site).await;
    run(
        &mut c,
        &["SET shardwright_transaction_mode = compensating", "BEGIN"],
    )
    .await;
    for id in 1..=8 {
        run(&mut c, &[&format!("UPDATE o SET v = 1 WHERE id = {id}")]).await;
    }
    run(&mut c, &["COMMIT"]).await;
    assert_eq!(
        c.query_first("SELECT SUM(v) FROM o").await.unwrap(),
        Some(8)
    );
    cluster.stop();
}

#[tokio::test]
async fn slow_lookup_is_awaited_if_nothing_else_can_run_the_statement() {
    let cluster = Cluster::start("slow-lookup", 2, &[]);
    let mut c = connect(cluster.port).await;
    let setup = [
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, k INT NOT NULL, v INT) SHARD BY HASH (k)",
        "CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW SET NEW.v = 0",
        "INSERT INTO t (id, k) VALUES (1, 9)",
    ];
    run(&mut c, &setup).await;
    let mut blocker = connect(cluster.shard_port).await;
    run(&mut blocker, &["LOCK TABLES d.t WRITE"]).await;
    tokio::join!(
        run(&mut c, &["UPDATE IGNORE t SET k = 9, v = 1 WHERE id = 1"]),
        run(&mut blocker, &["DO SLEEP(2)", "UNLOCK TABLES"]),
    );
    assert_eq!(c.affected_rows(), 1);
    // A lookup that fails reports its own error, not that the statement is unsupported.
    run(&mut blocker, &["RENAME TABLE d.t TO d.gone"]).await;
    let (code, text) = error_of(&mut c, "UPDATE IGNORE t SET k = 9, v = 2 WHERE id = 1").await;
    assert_eq!(code, 1146, "{text}");
    cluster.stop();
}
