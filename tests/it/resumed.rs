//! A change of structure that was interrupted is done once on every shard when it is repeated, or refused.

use crate::atomic::bed::Bed;
use crate::atomic::line::{Act, Trap};
use crate::cluster::{connect, database, error_of};
use crate::objects::{run, shards};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use std::time::Duration;

/// Tables `a` and `b` with a row on each of two shards, whose `x` is 1 in `a` and 2 in `b`.
async fn bed(name: &str) -> (Bed, Conn) {
    let bed = Bed::new(name, "xa").await;
    let [first, second] = bed.keys[..] else {
        panic!("two shards");
    };
    let made = [("a", 1), ("b", 2)].map(|(table, x)| {
        [
            format!("CREATE TABLE {table} (k INT PRIMARY KEY, x INT, y INT) SHARD BY HASH (k)"),
            format!("INSERT INTO {table} VALUES ({first}, {x}, 0), ({second}, {x}, 0)"),
        ]
    });
    bed.set_up(made.as_flattened()).await;
    let mut c = connect(bed.cluster.port).await;
    c.query_drop("USE bank").await.unwrap();
    (bed, c)
}

/// Runs a statement that fails by a trap for the text, behind so many that pass; its job must stay.
async fn interrupted(
    bed: &Bed,
    c: &mut Conn,
    sql: &str,
    (text, after, act): (&'static str, u32, Act),
) {
    bed.traps.arm([Trap { text, after, act }]);
    let (_, said) = error_of(c, sql).await;
    assert!(bed.traps.sprung(Duration::ZERO).await, "{sql}: {said}");
    assert!(job(c).await.is_some(), "{sql}: {said}");
}

async fn job(c: &mut Conn) -> Option<u64> {
    let jobs: Vec<Row> = c.query("SHOW DDL JOBS").await.unwrap();
    jobs.first().and_then(|job| job.get(0))
}

async fn values(c: &mut Conn, sql: &str) -> Vec<i32> {
    c.query(sql).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn columns_change_once_whichever_request_or_answer_is_lost() {
    let (mut bed, mut c) = bed("resumed-columns").await;
    let add = "ALTER TABLE a ADD z INT DEFAULT 7";
    interrupted(&bed, &mut c, add, (add, 0, Act::LoseAnswer)).await;
    run(&mut c, &[add]).await;
    assert_eq!(values(&mut c, "SELECT z FROM a").await, [7, 7]);
    let exchange = "ALTER TABLE a RENAME COLUMN x TO y, RENAME COLUMN y TO x";
    let mut x = 1;
    for after in [0, 1] {
        for act in [Act::LoseAnswer, Act::LoseRequest] {
            interrupted(&bed, &mut c, exchange, (exchange, after, act)).await;
            run(&mut c, &[exchange]).await;
            x = 1 - x;
            let found = values(&mut c, "SELECT x FROM a").await;
            assert_eq!(found, [x, x], "{act:?} behind {after}");
        }
    }
    // The first cannot be sent again where it is done, the second can.
    for sql in [
        "ALTER TABLE a RENAME COLUMN z TO w",
        "ALTER TABLE a ADD INDEX (y)",
    ] {
        interrupted(&bed, &mut c, sql, (sql, 0, Act::LoseAnswer)).await;
        run(&mut c, &[sql]).await;
    }
    let indexes = "SELECT COUNT(*) FROM information_schema.STATISTICS WHERE TABLE_NAME = 'a'";
    for shard in &mut bed.behind {
        assert_eq!(values(shard, indexes).await, [2]);
    }
    // "It is there already" is no sign that a statement was ever done.
    let never = "ALTER TABLE a ADD n INT, ADD w INT";
    interrupted(&bed, &mut c, never, (never, 0, Act::LoseRequest)).await;
    assert_eq!(error_of(&mut c, never).await.0, 1060);
    assert_eq!(job(&mut c).await, None);
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_do_not_exchange_their_names_twice() {
    let (mut bed, mut c) = bed("resumed-names").await;
    let exchange = "RENAME TABLE a TO t, b TO a, t TO b";
    interrupted(&bed, &mut c, exchange, (exchange, 1, Act::LoseAnswer)).await;
    let (_, text) = error_of(&mut c, exchange).await;
    assert!(text.contains("whether shard s2 has exchanged"), "{text}");
    // As the text says.
    for shard in &mut bed.behind {
        run(shard, &["USE bank", exchange]).await;
    }
    let cancel = format!("CANCEL DDL JOB {}", job(&mut c).await.unwrap());
    run(&mut c, &[&cancel, exchange]).await;
    assert_eq!(values(&mut c, "SELECT x FROM a").await, [2, 2]);

    // A repetition that fails before it has sent anything does not give the job up.
    let rename = "RENAME TABLE a TO c";
    interrupted(&bed, &mut c, rename, (rename, 1, Act::LoseRequest)).await;
    let check = ("information_schema.VIEWS", 0, Act::LoseRequest);
    interrupted(&bed, &mut c, rename, check).await;
    run(&mut c, &[rename]).await;
    assert_eq!(values(&mut c, "SELECT x FROM c").await, [2, 2]);
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_where_it_was_undone_is_not_left_out() {
    let (mut bed, mut c) = bed("resumed-undone").await;
    let in_the_way = "CREATE TRIGGER bank.g BEFORE DELETE ON bank.b FOR EACH ROW DO 1";
    run(&mut bed.behind[1], &[in_the_way]).await;
    let create = "CREATE TRIGGER g BEFORE UPDATE ON a FOR EACH ROW SET NEW.y = 9";
    let undo = ("DROP TRIGGER IF EXISTS `bank`.`g`", 0, Act::LoseAnswer);
    interrupted(&bed, &mut c, create, undo).await;
    run(&mut bed.behind[1], &["DROP TRIGGER bank.g"]).await;
    run(&mut c, &[create, "UPDATE a SET x = 5"]).await;
    assert_eq!(values(&mut c, "SELECT y FROM a").await, [9, 9]);
    bed.cluster.stop();
}

#[tokio::test]
async fn a_table_that_a_shard_has_already_is_neither_dropped_nor_taken_for_sharded() {
    let (mut c, db) = database().await;
    let mut places = Vec::new();
    for (n, mut shard) in shards().await.into_iter().enumerate() {
        let made = [
            &*format!("CREATE TABLE {db}.t{n} (k INT PRIMARY KEY)"),
            &*format!("INSERT INTO {db}.t{n} VALUES (1), (2), (3), (4)"),
        ];
        run(&mut shard, &made).await;
        let is_default = c.query_drop(format!("SELECT 1 FROM t{n}")).await.is_ok();
        // The table that is there has no column for the first rule.
        for key in ["other", "k"] {
            let sql = format!(
                "CREATE TABLE IF NOT EXISTS t{n} ({key} INT PRIMARY KEY) SHARD BY HASH ({key})"
            );
            match is_default {
                true => run(&mut c, &[&sql]).await,
                false => assert_eq!(error_of(&mut c, &sql).await.0, 1050),
            }
        }
        let count = format!("SELECT COUNT(*) FROM {db}.t{n}");
        assert_eq!(values(&mut shard, &count).await, [4]);
        for k in (1..=4).filter(|_| is_default) {
            let by_key = format!("SELECT k FROM t{n} WHERE k = {k}");
            assert_eq!(values(&mut c, &by_key).await, [k]);
        }
        places.push(is_default);
    }
    assert!(places.contains(&true) && places.contains(&false));
}

#[tokio::test]
async fn a_table_that_a_failed_replacement_has_dropped_can_be_made_again() {
    let (mut c, _db) = database().await;
    run(&mut c, &["CREATE TABLE t (k INT)"]).await;
    let replace = "CREATE OR REPLACE TABLE t (k INT, k INT)";
    assert_eq!(error_of(&mut c, replace).await.0, 1060);
    let again = ["CREATE TABLE IF NOT EXISTS t (k INT)", "SELECT k FROM t"];
    run(&mut c, &again).await;
}
