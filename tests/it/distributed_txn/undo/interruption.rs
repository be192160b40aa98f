//! Undo that is interrupted, runs twice concurrently, or finds the shard busy.

use super::fixture::{RETENTION, UndoFixture, contents};
use super::mariadb;
use crate::harness::wait::within_deadline;
use catalog::TableName;
use mysql_async::prelude::Queryable;
use std::time::Duration;
use txn::undo::driver;
use txn::undo::retention;
use txn::undo::setup::{self, UndoSetup};
use txn::undo::{Compensation, ConflictPolicy, LoggedTables, UndoOutcome, UndoResponse, UndoStep};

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
async fn undo_interrupted_at_any_statement_changes_nothing() {
    let mut fixture = UndoFixture::new(mariadb(), &SETUP).await;
    fixture.transaction(&WRITES).await;
    let before = contents(&mut fixture.logged).await;
    let mut statements = 0;
    loop {
        // The connection is dropped at the end of each iteration, with any open transaction.
        let mut conn = fixture.account.manager().await;
        let (mut attempt, mut step) =
            Compensation::begin(fixture.gid, fixture.tables.clone(), ConflictPolicy::Block);
        let mut last = String::new();
        for _ in 0..statements {
            let sql = match step {
                UndoStep::Run(sql) => sql,
                UndoStep::Ready => {
                    step = attempt.next(UndoResponse::Done);
                    continue;
                }
                UndoStep::End(_) => break,
            };
            let result = conn.run(&sql).await.unwrap();
            step = attempt.next(match result.ok {
                Some(_) => UndoResponse::Done,
                None => {
                    let (_, rows) = result.rows().unwrap();
                    let text = |v: Option<Vec<u8>>| v.map(|b| String::from_utf8(b).unwrap());
                    let rows = rows.into_iter().map(|r| r.into_iter().map(text).collect());
                    UndoResponse::Rows(rows.collect())
                }
            });
            last = sql;
        }
        drop(conn);
        // The server releases the attempt's locks a little later, and the next attempt waits for none.
        let released = "SELECT 1 FROM shardwright_sys.provisional FOR UPDATE";
        fixture.plain.query_drop(released).await.unwrap();
        if last == "COMMIT" {
            break;
        }
        assert_eq!(contents(&mut fixture.logged).await, before, "after {last}");
        statements += 1;
    }
    assert!(statements > 10, "{statements}");
    fixture.assert_matches_baseline().await;
    // Retry, as if the response to COMMIT had been lost.
    assert_eq!(fixture.undo().await, UndoOutcome::NothingToUndo);
    fixture.end().await;
}

#[tokio::test]
async fn only_one_of_two_concurrent_attempts_undoes() {
    let mut fixture = UndoFixture::new(mariadb(), &SETUP).await;
    fixture.transaction(&WRITES).await;
    let mut conns = [
        fixture.account.manager().await,
        fixture.account.manager().await,
    ];
    let [a, b] = &mut conns;
    let gid = fixture.gid;
    let tables = &fixture.tables;
    let (a, b) = tokio::join!(
        driver::undo(a, gid, tables.clone(), ConflictPolicy::Block),
        driver::undo(b, gid, tables.clone(), ConflictPolicy::Block)
    );
    let all = [a.unwrap(), b.unwrap()];
    let complete = |u: &&UndoOutcome| matches!(u, UndoOutcome::Complete { .. });
    assert_eq!(all.iter().filter(complete).count(), 1, "{all:?}");
    // The other attempt found the transaction locked or already undone.
    assert_eq!(fixture.undo().await, UndoOutcome::NothingToUndo);
    fixture.assert_matches_baseline().await;
    fixture.end().await;
}

#[tokio::test]
async fn only_the_tables_of_the_transaction_are_read() {
    let mut fixture = UndoFixture::new(mariadb(), &SETUP).await;
    fixture.transaction(&WRITES[..1]).await;
    let mut conn = fixture.account.manager().await;
    // If another test drops a table at the same moment, unrelated tables are read too, so retry.
    let mut counts = Vec::new();
    while counts.last() != Some(&1) {
        assert!(counts.len() < 20, "{counts:?}");
        let found = LoggedTables::of(&mut conn, &fixture.gid).await;
        counts.push(found.map_or(0, |found| found.tables.len()));
    }
    fixture.undo_all().await;
    fixture.end().await;
}

#[tokio::test]
async fn undo_log_of_an_unknown_table_blocks_the_undo() {
    let mut fixture = UndoFixture::new(mariadb(), &SETUP).await;
    fixture.transaction(&WRITES).await;
    let undo_table = fixture.tables[0].name().to_string();
    let before = contents(&mut fixture.logged).await;
    let sql = format!(
        "SELECT TABLE_COMMENT FROM information_schema.TABLES \
         WHERE CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) = '{undo_table}' AND TABLE_SCHEMA = 'shardwright_sys'"
    );
    let original_comment: String = fixture.logged.query_first(sql).await.unwrap().unwrap();
    let set_comment = |comment: &str| format!("ALTER TABLE {undo_table} COMMENT '{comment}'");
    fixture.logged.query_drop(set_comment("")).await.unwrap();
    let outcome = fixture.undo().await;
    assert!(
        matches!(outcome, UndoOutcome::Blocked { .. }),
        "{outcome:?}"
    );
    assert_eq!(contents(&mut fixture.logged).await, before);
    fixture
        .logged
        .query_drop(set_comment(&original_comment))
        .await
        .unwrap();
    fixture.undo_all().await;
    fixture.end().await;
}

#[tokio::test]
async fn disabling_the_undo_log_does_not_wait_long_for_a_busy_table() {
    let mut fixture = UndoFixture::new(mariadb(), &SETUP).await;
    let table = TableName::new(format!("{}_kept", fixture.name), "t");
    let mut conn = fixture.account.manager().await;
    for sql in ["START TRANSACTION", "SELECT * FROM t"] {
        fixture.logged.query_drop(sql).await.unwrap();
    }
    let state = setup::disable_undo_log(&mut conn, &table);
    let state = within_deadline("dropping the triggers", state)
        .await
        .unwrap();
    assert!(matches!(state, UndoSetup::Busy(_)), "{state:?}");
    fixture.logged.query_drop("COMMIT").await.unwrap();
    let state = setup::disable_undo_log(&mut conn, &table).await.unwrap();
    assert_eq!(state, UndoSetup::Ready);
    // A changed table definition gets a new undo table.
    fixture
        .logged
        .query_drop("ALTER TABLE t ADD w INT")
        .await
        .unwrap();
    let state = setup::enable_undo_log(&mut conn, &table, RETENTION, &|_| true)
        .await
        .unwrap();
    assert_eq!(state, UndoSetup::Ready);
    fixture.end().await;
}

#[tokio::test]
async fn unsupported_tables_are_reported_with_a_reason() {
    let mut fixture = UndoFixture::new(mariadb(), &SETUP).await;
    let database = format!("{}_never", fixture.name);
    let mut conn = fixture.account.manager().await;
    for sql in [
        "CREATE TABLE files (id INT PRIMARY KEY) ENGINE=MyISAM",
        "CREATE TABLE parent (id INT PRIMARY KEY)",
        "CREATE TABLE child (id INT PRIMARY KEY, p INT, \
         CONSTRAINT up FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE)",
        "CREATE TABLE tree (id INT PRIMARY KEY, p INT, \
         CONSTRAINT self FOREIGN KEY (p) REFERENCES tree (id) ON DELETE SET NULL)",
        "CREATE VIEW seen AS SELECT * FROM t",
    ] {
        fixture.baseline.query_drop(sql).await.unwrap();
    }
    for (table, why) in [
        ("files", "its engine is MyISAM, not InnoDB"),
        ("seen", "its engine is VIEW"),
    ] {
        let name = TableName::new(&database, table);
        match setup::enable_undo_log(&mut conn, &name, RETENTION, &|_| true)
            .await
            .unwrap()
        {
            UndoSetup::Unsupported(reason) => assert!(reason.to_string().contains(why), "{reason}"),
            other => panic!("{table}: {other:?}"),
        }
    }
    let supported = ["child", "parent", "tree"].map(|table| (table, UndoSetup::Ready));
    for (table, state) in supported
        .clone()
        .into_iter()
        .chain([("nothing", UndoSetup::Missing)])
    {
        let name = TableName::new(&database, table);
        let found = setup::enable_undo_log(&mut conn, &name, RETENTION, &|_| true).await;
        assert_eq!(found.unwrap(), state);
    }
    for (table, _) in supported {
        let name = TableName::new(&database, table);
        setup::disable_undo_log(&mut conn, &name).await.unwrap();
    }
    fixture.end().await;
}

#[tokio::test]
async fn undo_triggers_are_dropped_after_their_retention_expires() {
    let mut fixture = UndoFixture::new(mariadb(), &SETUP).await;
    let mut conn = fixture.account.manager().await;
    let count = format!(
        "SELECT COUNT(*) FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = '{}_kept'",
        fixture.name
    );
    let database = format!("{}_kept", fixture.name);
    let t = TableName::new(&database, "t");
    // A shorter retention must not remove triggers that another proxy relies on.
    let short = Duration::from_secs(1);
    let state = setup::enable_undo_log(&mut conn, &t, short, &|_| true).await;
    assert_eq!(state.unwrap(), UndoSetup::Ready);
    tokio::time::sleep(2 * short).await;
    retention::remove_unneeded(&mut conn).await.unwrap();
    assert_eq!(fixture.logged.query_first(&count).await.unwrap(), Some(6));
    let expire = format!(
        "UPDATE shardwright_sys.imaged SET needed_until = NOW() - INTERVAL 1 SECOND WHERE images IN \
         (SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) FROM information_schema.TABLES \
         WHERE TABLE_COMMENT LIKE '% {database}.t')"
    );
    // Other tests create and drop tables, and the server skips such tables instead of waiting to read their
    // comments.
    const SKIPPED: u16 = 1684;
    while let Err(error) = conn.run(&expire).await {
        let is_skipped =
            matches!(&error, shard::ShardError::Server { err, .. } if err.code == SKIPPED);
        assert!(is_skipped, "{error}");
    }
    // The triggers are not dropped while a transaction uses the table.
    for sql in ["START TRANSACTION", "SELECT * FROM t"] {
        fixture.logged.query_drop(sql).await.unwrap();
    }
    for (end, left) in [("SELECT 1", 6), ("COMMIT", 3)] {
        fixture.logged.query_drop(end).await.unwrap();
        retention::remove_unneeded(&mut conn).await.unwrap();
        assert_eq!(
            fixture.logged.query_first(&count).await.unwrap(),
            Some(left)
        );
    }
    fixture.end().await;
}
