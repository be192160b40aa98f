//! Undo that is interrupted, begun twice, or finds the shard busy.

use super::mariadb;
use super::twins::{KEPT, Twins, contents};
use crate::wait::within_deadline;
use catalog::TableName;
use mysql_async::prelude::Queryable;
use std::time::Duration;
use txn::undo::driver;
use txn::undo::needed;
use txn::undo::setup::{self, Kept};
use txn::undo::{Compensation, Imaged, Others, UndoAnswer, UndoStep, Undone};

const SETUP: [&str; 3] = [
    "CREATE TABLE t (id INT PRIMARY KEY, v INT)",
    "CREATE TABLE u (id INT PRIMARY KEY, v INT)",
    "INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)",
];
const WRITES: [&str; 4] = [
    "UPDATE t SET v = v + 1 WHERE id < 3",
    "INSERT INTO u SELECT * FROM t",
    "DELETE FROM t WHERE id = 2",
    "UPDATE u SET v = 0 WHERE id = 2",
];

#[tokio::test]
async fn an_attempt_that_dies_anywhere_changes_nothing() {
    let mut twins = Twins::new(mariadb(), &SETUP).await;
    twins.transaction(&WRITES).await;
    let before = contents(&mut twins.kept).await;
    let mut statements = 0;
    loop {
        // The connection ends with the turn, whatever is open on it.
        let mut conn = twins.account.manager().await;
        let (mut attempt, mut step) =
            Compensation::begin(twins.gid, twins.tables.clone(), Others::Stay);
        let mut last = String::new();
        for _ in 0..statements {
            let sql = match step {
                UndoStep::Run(sql) => sql,
                UndoStep::Ready => {
                    step = attempt.next(UndoAnswer::Done);
                    continue;
                }
                UndoStep::End(_) => break,
            };
            let answer = conn.run(&sql).await.unwrap();
            step = attempt.next(match answer.ok {
                Some(_) => UndoAnswer::Done,
                None => {
                    let (_, rows) = answer.rows().unwrap();
                    let text = |v: Option<Vec<u8>>| v.map(|b| String::from_utf8(b).unwrap());
                    let rows = rows.into_iter().map(|r| r.into_iter().map(text).collect());
                    UndoAnswer::Rows(rows.collect())
                }
            });
            last = sql;
        }
        drop(conn);
        // The server releases the attempt's locks a little later, and the next attempt waits for none.
        let released = "SELECT 1 FROM shardwright_sys.provisional FOR UPDATE";
        twins.plain.query_drop(released).await.unwrap();
        if last == "COMMIT" {
            break;
        }
        assert_eq!(contents(&mut twins.kept).await, before, "after {last}");
        statements += 1;
    }
    assert!(statements > 10, "{statements}");
    twins.is_as_if_never().await;
    // Nobody heard that it was done.
    assert_eq!(twins.undo().await, Undone::Settled);
    twins.end().await;
}

#[tokio::test]
async fn of_two_attempts_at_once_one_undoes() {
    let mut twins = Twins::new(mariadb(), &SETUP).await;
    twins.transaction(&WRITES).await;
    let mut conns = [twins.account.manager().await, twins.account.manager().await];
    let [a, b] = &mut conns;
    let (gid, tables) = (twins.gid, &twins.tables);
    let (a, b) = tokio::join!(
        driver::undo(a, gid, tables.clone(), Others::Stay),
        driver::undo(b, gid, tables.clone(), Others::Stay)
    );
    let all = [a.unwrap(), b.unwrap()];
    let complete = |u: &&Undone| matches!(u, Undone::Complete { .. });
    assert_eq!(all.iter().filter(complete).count(), 1, "{all:?}");
    // The other one found it busy, or done.
    assert_eq!(twins.undo().await, Undone::Settled);
    twins.is_as_if_never().await;
    twins.end().await;
}

#[tokio::test]
async fn only_the_tables_of_the_transaction_are_read() {
    let mut twins = Twins::new(mariadb(), &SETUP).await;
    twins.transaction(&WRITES[..1]).await;
    let mut conn = twins.account.manager().await;
    // Where a table of another test goes just then, those beside it are read too.
    let mut counts = Vec::new();
    while counts.last() != Some(&1) {
        assert!(counts.len() < 20, "{counts:?}");
        let found = Imaged::of(&mut conn, &twins.gid).await;
        counts.push(found.map_or(0, |found| found.tables.len()));
    }
    twins.undo_all().await;
    twins.end().await;
}

#[tokio::test]
async fn images_of_an_unknown_table_are_not_passed_over() {
    let mut twins = Twins::new(mariadb(), &SETUP).await;
    twins.transaction(&WRITES).await;
    let images = twins.tables[0].name().to_string();
    let before = contents(&mut twins.kept).await;
    let sql = format!(
        "SELECT TABLE_COMMENT FROM information_schema.TABLES \
         WHERE CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) = '{images}' AND TABLE_SCHEMA = 'shardwright_sys'"
    );
    let noted: String = twins.kept.query_first(sql).await.unwrap().unwrap();
    let note = |comment: &str| format!("ALTER TABLE {images} COMMENT '{comment}'");
    twins.kept.query_drop(note("")).await.unwrap();
    let outcome = twins.undo().await;
    assert!(matches!(outcome, Undone::Blocked { .. }), "{outcome:?}");
    assert_eq!(contents(&mut twins.kept).await, before);
    twins.kept.query_drop(note(&noted)).await.unwrap();
    twins.undo_all().await;
    twins.end().await;
}

#[tokio::test]
async fn a_table_in_use_is_not_waited_for_long() {
    let mut twins = Twins::new(mariadb(), &SETUP).await;
    let table = TableName::new(format!("{}_kept", twins.name), "t");
    let mut conn = twins.account.manager().await;
    for sql in ["START TRANSACTION", "SELECT * FROM t"] {
        twins.kept.query_drop(sql).await.unwrap();
    }
    let kept = setup::keep_no_images(&mut conn, &table);
    let kept = within_deadline("dropping the triggers", kept)
        .await
        .unwrap();
    assert!(matches!(kept, Kept::Busy(_)), "{kept:?}");
    twins.kept.query_drop("COMMIT").await.unwrap();
    let kept = setup::keep_no_images(&mut conn, &table).await.unwrap();
    assert_eq!(kept, Kept::Ready);
    // Another definition, another undo table.
    twins
        .kept
        .query_drop("ALTER TABLE t ADD w INT")
        .await
        .unwrap();
    let kept = setup::keep_images(&mut conn, &table, KEPT, &|_| true)
        .await
        .unwrap();
    assert_eq!(kept, Kept::Ready);
    twins.end().await;
}

#[tokio::test]
async fn tables_that_cannot_be_undone_are_told() {
    let mut twins = Twins::new(mariadb(), &SETUP).await;
    let database = format!("{}_never", twins.name);
    let mut conn = twins.account.manager().await;
    for sql in [
        "CREATE TABLE no_key (id INT UNIQUE)",
        "CREATE TABLE part (s TEXT, PRIMARY KEY (s(5)))",
        "CREATE TABLE files (id INT PRIMARY KEY) ENGINE=MyISAM",
        "CREATE TABLE triggered (id INT PRIMARY KEY)",
        "CREATE TRIGGER counts AFTER INSERT ON triggered FOR EACH ROW UPDATE t SET v = v + 1",
        "CREATE TABLE parent (id INT PRIMARY KEY)",
        "CREATE TABLE child (id INT PRIMARY KEY, p INT, \
         CONSTRAINT up FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE)",
        "CREATE TABLE tree (id INT PRIMARY KEY, p INT, \
         CONSTRAINT self FOREIGN KEY (p) REFERENCES tree (id) ON DELETE SET NULL)",
        "CREATE VIEW seen AS SELECT * FROM t",
    ] {
        twins.never.query_drop(sql).await.unwrap();
    }
    for (table, why) in [
        ("no_key", "it has no primary key of whole columns"),
        ("part", "it has no primary key of whole columns"),
        ("files", "its engine is MyISAM, not InnoDB"),
        ("triggered", "it has a trigger, counts"),
        ("seen", "its engine is VIEW"),
    ] {
        let name = TableName::new(&database, table);
        match setup::keep_images(&mut conn, &name, KEPT, &|_| true)
            .await
            .unwrap()
        {
            Kept::Never(said) => assert!(said.to_string().contains(why), "{said}"),
            other => panic!("{table}: {other:?}"),
        }
    }
    let there = ["child", "parent", "tree"].map(|table| (table, Kept::Ready));
    for (table, kept) in there
        .clone()
        .into_iter()
        .chain([("nothing", Kept::Missing)])
    {
        let name = TableName::new(&database, table);
        let found = setup::keep_images(&mut conn, &name, KEPT, &|_| true).await;
        assert_eq!(found.unwrap(), kept);
    }
    for (table, _) in there {
        let name = TableName::new(&database, table);
        setup::keep_no_images(&mut conn, &name).await.unwrap();
    }
    twins.end().await;
}

#[tokio::test]
async fn triggers_go_when_nobody_needs_them() {
    let mut twins = Twins::new(mariadb(), &SETUP).await;
    let mut conn = twins.account.manager().await;
    let count = format!(
        "SELECT COUNT(*) FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = '{}_kept'",
        twins.name
    );
    let database = format!("{}_kept", twins.name);
    let t = TableName::new(&database, "t");
    // A shorter time does not take away what another proxy relies on.
    let short = Duration::from_secs(1);
    let kept = setup::keep_images(&mut conn, &t, short, &|_| true).await;
    assert_eq!(kept.unwrap(), Kept::Ready);
    tokio::time::sleep(2 * short).await;
    needed::remove_unneeded(&mut conn).await.unwrap();
    assert_eq!(twins.kept.query_first(&count).await.unwrap(), Some(6));
    let over = format!(
        "UPDATE shardwright_sys.imaged SET needed_until = NOW() - INTERVAL 1 SECOND WHERE images IN \
         (SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) FROM information_schema.TABLES \
         WHERE TABLE_COMMENT LIKE '% {database}.t')"
    );
    // Tables of other tests come and go, and a server does not wait to read their comments.
    const SKIPPED: u16 = 1684;
    while let Err(error) = conn.run(&over).await {
        let is_skipped =
            matches!(&error, shard::ShardError::Server { err, .. } if err.code == SKIPPED);
        assert!(is_skipped, "{error}");
    }
    // Not while somebody uses the table.
    for sql in ["START TRANSACTION", "SELECT * FROM t"] {
        twins.kept.query_drop(sql).await.unwrap();
    }
    for (end, left) in [("SELECT 1", 6), ("COMMIT", 3)] {
        twins.kept.query_drop(end).await.unwrap();
        needed::remove_unneeded(&mut conn).await.unwrap();
        assert_eq!(twins.kept.query_first(&count).await.unwrap(), Some(left));
    }
    twins.end().await;
}
