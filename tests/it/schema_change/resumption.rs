//! An interrupted schema change is applied exactly once on every shard, or on none.

use crate::distributed_txn::atomic::fault_injector::{FaultAction, FaultRule};
use crate::distributed_txn::atomic::testbed::Testbed;
use crate::harness::cluster::{connect, database, error_of};
use crate::schema_change::stored_objects::{run, shards};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use std::time::Duration;

/// Creates tables `a` and `b` with one row on each of two shards. Column `x` is 1 in `a` and 2 in `b`.
async fn setup(name: &str) -> (Testbed, Conn) {
    let bed = Testbed::new(name, "xa").await;
    let [first, second] = bed.keys[..] else {
        panic!("two shards");
    };
    let statements = [("a", 1), ("b", 2)].map(|(table, x)| {
        [
            format!("CREATE TABLE {table} (k INT PRIMARY KEY, x INT, y INT) SHARD BY HASH (k)"),
            format!("INSERT INTO {table} VALUES ({first}, {x}, 0), ({second}, {x}, 0)"),
        ]
    });
    bed.set_up(statements.as_flattened()).await;
    let mut c = connect(bed.cluster.port).await;
    c.query_drop("USE bank").await.unwrap();
    (bed, c)
}

/// Runs `sql` with a fault on the request containing `text`, after letting `after` such requests pass.
/// Asserts that its job has ended, and returns its error code.
async fn interrupt(
    bed: &Testbed,
    c: &mut Conn,
    sql: &str,
    text: &'static str,
    after: u32,
    action: FaultAction,
) -> Option<u16> {
    bed.faults.arm([FaultRule {
        text,
        after,
        action,
    }]);
    let done = c.query_drop(sql).await;
    assert!(bed.faults.fired(Duration::ZERO).await, "{sql}: {done:?}");
    assert_eq!(job(c).await, None, "{sql}: {done:?}");
    done.err().map(|error| match error {
        mysql_async::Error::Server(error) => error.code,
        other => panic!("{sql}: {other}"),
    })
}

async fn job(c: &mut Conn) -> Option<u64> {
    let jobs: Vec<Row> = c.query("SHOW DDL JOBS").await.unwrap();
    jobs.first().and_then(|job| job.get(0))
}

async fn values(c: &mut Conn, sql: &str) -> Vec<i32> {
    c.query(sql).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alter_is_applied_once_whichever_request_or_response_is_lost() {
    let (mut bed, mut c) = setup("resumed-columns").await;
    let add = "ALTER TABLE a ADD z INT DEFAULT 7";
    assert_eq!(
        interrupt(&bed, &mut c, add, add, 0, FaultAction::LoseResponse).await,
        None
    );
    assert_eq!(values(&mut c, "SELECT z FROM a").await, [7, 7]);
    let exchange = "ALTER TABLE a RENAME COLUMN x TO y, RENAME COLUMN y TO x";
    let mut x = 1;
    for after in [0, 1] {
        for action in [FaultAction::LoseResponse, FaultAction::LoseRequest] {
            assert_eq!(
                interrupt(&bed, &mut c, exchange, exchange, after, action).await,
                None
            );
            x = 1 - x;
            let found = values(&mut c, "SELECT x FROM a").await;
            assert_eq!(found, [x, x], "{action:?} after {after}");
        }
    }
    // The first statement fails if it is sent again to a shard that has applied it; the second does not.
    for sql in [
        "ALTER TABLE a RENAME COLUMN z TO w",
        "ALTER TABLE a ADD INDEX (y)",
    ] {
        assert_eq!(
            interrupt(&bed, &mut c, sql, sql, 0, FaultAction::LoseResponse).await,
            None
        );
    }
    let indexes = "SELECT COUNT(*) FROM information_schema.STATISTICS WHERE TABLE_NAME = 'a'";
    for shard in &mut bed.direct {
        assert_eq!(values(shard, indexes).await, [2]);
    }
    // A "duplicate column" error does not prove that the statement was ever applied.
    let never = "ALTER TABLE a ADD n INT, ADD w INT";
    assert_eq!(
        interrupt(&bed, &mut c, never, never, 0, FaultAction::LoseRequest).await,
        Some(1060)
    );
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn table_name_swap_is_not_applied_twice() {
    let (bed, mut c) = setup("resumed-names").await;
    let exchange = "RENAME TABLE a TO t, b TO a, t TO b";
    let mut x = 1;
    for after in [0, 1] {
        for action in [FaultAction::LoseResponse, FaultAction::LoseRequest] {
            assert_eq!(
                interrupt(&bed, &mut c, exchange, "RENAME TABLE", after, action).await,
                None
            );
            x = 3 - x;
            assert_eq!(
                values(&mut c, "SELECT x FROM a").await,
                [x, x],
                "{action:?} after {after}"
            );
        }
    }
    let rename = "RENAME TABLE a TO c";
    assert_eq!(
        interrupt(&bed, &mut c, rename, rename, 1, FaultAction::LoseRequest).await,
        None
    );
    assert_eq!(values(&mut c, "SELECT x FROM c").await, [x, x]);
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_includes_a_shard_where_the_change_was_reverted() {
    let (mut bed, mut c) = setup("resumed-undone").await;
    let conflicting = "CREATE TRIGGER bank.g BEFORE DELETE ON bank.b FOR EACH ROW DO 1";
    run(&mut bed.direct[1], &[conflicting]).await;
    let create = "CREATE TRIGGER g BEFORE UPDATE ON a FOR EACH ROW SET NEW.y = 9";
    let undo = "DROP TRIGGER IF EXISTS `bank`.`g`";
    assert_eq!(
        interrupt(&bed, &mut c, create, undo, 0, FaultAction::LoseResponse).await,
        Some(1359)
    );
    run(&mut bed.direct[1], &["DROP TRIGGER bank.g"]).await;
    run(&mut c, &[create, "UPDATE a SET x = 5"]).await;
    assert_eq!(values(&mut c, "SELECT y FROM a").await, [9, 9]);
    bed.cluster.stop();
}

#[tokio::test]
async fn preexisting_table_on_a_shard_is_neither_dropped_nor_treated_as_sharded() {
    let (mut c, db) = database().await;
    let mut on_default_shard = Vec::new();
    for (n, mut shard) in shards().await.into_iter().enumerate() {
        let statements = [
            &*format!("CREATE TABLE {db}.t{n} (k INT PRIMARY KEY)"),
            &*format!("INSERT INTO {db}.t{n} VALUES (1), (2), (3), (4)"),
        ];
        run(&mut shard, &statements).await;
        let is_default = c.query_drop(format!("SELECT 1 FROM t{n}")).await.is_ok();
        // The existing table lacks the sharding key column of the first rule.
        for key in ["other", "k"] {
            let sql = format!(
                "CREATE TABLE IF NOT EXISTS t{n} ({key} INT PRIMARY KEY) SHARD BY HASH ({key})"
            );
            if is_default {
                run(&mut c, &[&sql]).await
            } else {
                assert_eq!(error_of(&mut c, &sql).await.0, 1050)
            }
        }
        let count = format!("SELECT COUNT(*) FROM {db}.t{n}");
        assert_eq!(values(&mut shard, &count).await, [4]);
        for k in (1..=4).filter(|_| is_default) {
            let by_key = format!("SELECT k FROM t{n} WHERE k = {k}");
            assert_eq!(values(&mut c, &by_key).await, [k]);
        }
        on_default_shard.push(is_default);
    }
    assert!(on_default_shard.contains(&true) && on_default_shard.contains(&false));
}

#[tokio::test]
async fn table_dropped_by_a_failed_create_or_replace_can_be_recreated() {
    let (mut c, _db) = database().await;
    run(&mut c, &["CREATE TABLE t (k INT)"]).await;
    let replace = "CREATE OR REPLACE TABLE t (k INT, k INT)";
    assert_eq!(error_of(&mut c, replace).await.0, 1060);
    let again = ["CREATE TABLE IF NOT EXISTS t (k INT)", "SELECT k FROM t"];
    run(&mut c, &again).await;
}
