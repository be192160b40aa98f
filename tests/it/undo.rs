//! Undoing what a shard has committed of a transaction, on real servers.

mod checks;
mod ignored;
mod interrupted;
mod scenarios;
pub mod twins;

use crate::bare_server::BareServer;
use mysql_async::prelude::Queryable;
use scenarios::{SCENARIOS, Scenario};
use twins::{Account, Twins, contents};
use txn::undo::setup::{self, Kept};
use txn::undo::{Others, Undone, driver};

fn mariadb() -> Account<'static> {
    // A server for each test: setting up an undo log reads all triggers that the server has. No proxy: its
    // recovery would lock the test's provisional branches.
    thread_local! {
        static SERVER: BareServer = BareServer::start("undo");
    }
    Account {
        port: SERVER.with(|server| server.port),
        user: "root",
        password: "",
    }
}

async fn scenarios(account: Account<'_>, all: &[Scenario]) {
    for (setup, transaction) in all {
        let mut twins = Twins::new(account, setup).await;
        twins.transaction(transaction).await;
        twins.undo_all().await;
        twins.end().await;
    }
}

#[tokio::test]
async fn whatever_a_transaction_did_is_undone() {
    scenarios(mariadb(), SCENARIOS).await;
}

/// A transaction, what others write after it, and what is in the way.
type Meeting = (
    &'static [&'static str],
    &'static [&'static str],
    Option<&'static str>,
);

const MEETINGS: &[Meeting] = &[
    // Other rows, and other columns of the same row.
    (
        &["UPDATE t SET a = 2 WHERE id = 1"],
        &["UPDATE t SET b = 5, seen = 'x'"],
        None,
    ),
    (
        &["UPDATE t SET a = 2 WHERE id = 1"],
        &["DELETE FROM t WHERE id = 2"],
        None,
    ),
    // Amounts on both sides.
    (
        &[
            "SET @shardwright_relative = 1",
            "UPDATE t SET a = a + 5, d = d - 0.5",
        ],
        &["UPDATE t SET a = a - 1, d = d + 2.25"],
        None,
    ),
    // A value that somebody else has written over.
    (
        &["UPDATE t SET a = 2 WHERE id = 1"],
        &["UPDATE t SET a = a + 1"],
        Some("changed a since"),
    ),
    (
        &["UPDATE t SET seen = 'a'"],
        &["UPDATE t SET seen = 'A'"],
        Some("changed seen since"),
    ),
    (
        &["INSERT INTO t (id) VALUES (7)"],
        &["UPDATE t SET a = 3 WHERE id = 7"],
        Some("changed a since"),
    ),
    (
        &["UPDATE t SET a = 2 WHERE id = 1"],
        &["DELETE FROM t WHERE id = 1"],
        Some("deleted the row"),
    ),
    // A key that somebody else has taken.
    (
        &["DELETE FROM t WHERE id = 1"],
        &["INSERT INTO t (id) VALUES (1)"],
        Some("Duplicate entry"),
    ),
    (
        &["DELETE FROM t WHERE id = 1"],
        &["UPDATE t SET u = 1 WHERE id = 2"],
        Some("Duplicate entry"),
    ),
    (
        &["UPDATE t SET u = 9 WHERE id = 1"],
        &["UPDATE t SET u = 1 WHERE id = 2"],
        Some("Duplicate entry"),
    ),
    // A row that somebody else refers to.
    (
        &["INSERT INTO t (id) VALUES (7)"],
        &["INSERT INTO child VALUES (1, 7)"],
        Some("foreign key"),
    ),
];

#[tokio::test]
async fn others_changes_stay_or_nothing_is_changed() {
    meetings(mariadb()).await;
}

async fn meetings(account: Account<'_>) {
    let setup = [
        "CREATE TABLE t (id INT PRIMARY KEY, a INT UNSIGNED, b INT, d DECIMAL(9,2), u INT UNIQUE, \
         seen VARCHAR(9) COLLATE utf8mb4_general_ci, at TIMESTAMP(6) NULL ON UPDATE CURRENT_TIMESTAMP(6))",
        "CREATE TABLE child (id INT PRIMARY KEY, t INT, FOREIGN KEY (t) REFERENCES t (id))",
        "INSERT INTO t VALUES (1, 1, 1, 1, 1, 'x', NULL), (2, 2, 2, 2, 2, 'y', NULL)",
    ];
    for (transaction, others, cause) in MEETINGS {
        let mut twins = Twins::new(account, &setup).await;
        twins.transaction(transaction).await;
        twins.later().await;
        twins.unguard().await;
        match cause {
            None => {
                twins.meanwhile(others).await;
                twins.undo_all().await;
            }
            Some(cause) => {
                for sql in *others {
                    twins.kept.query_drop(*sql).await.unwrap();
                }
                is_blocked(&mut twins, cause).await;
            }
        }
        twins.end().await;
    }
}

/// What a trigger has computed with a later change may follow from the transaction's.
#[tokio::test]
async fn any_later_change_is_in_the_way_where_a_trigger_computes_columns() {
    let setup = [
        "CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT, product INT)",
        "CREATE TRIGGER multiplies BEFORE UPDATE ON t FOR EACH ROW SET NEW.product = NEW.a * NEW.b",
        "INSERT INTO t VALUES (1, 0, 0, 9)",
    ];
    // What others have written beside the transaction's columns stays.
    for (other, b) in [("UPDATE t SET b = 3", 3), ("UPDATE t SET a = a + 1", 0)] {
        let mut twins = Twins::new(mariadb(), &setup).await;
        twins
            .transaction(&["SET @shardwright_relative = 1", "UPDATE t SET a = a + 2"])
            .await;
        twins.unguard().await;
        twins.kept.query_drop(other).await.unwrap();
        is_blocked(&mut twins, "somebody else has changed").await;
        // A change of structure that has to wait takes away nothing that the undo needs.
        let mut conn = twins.account.manager().await;
        let kept = setup::keep_no_images(&mut conn, twins.tables[0].table()).await;
        assert!(matches!(kept.unwrap(), Kept::Busy(_)));
        let (gid, tables) = (twins.gid, twins.tables.clone());
        driver::undo(&mut conn, gid, tables, Others::GiveWay)
            .await
            .unwrap();
        let row = twins.kept.query_first("SELECT a, b, product FROM t").await;
        assert_eq!(row.unwrap(), Some((0, b, 9)), "{other}");
        twins.end().await;
    }
}

async fn is_blocked(twins: &mut Twins<'_>, cause: &str) {
    let before = contents(&mut twins.kept).await;
    for _ in 0..2 {
        match twins.undo().await {
            Undone::Blocked { cause: said, .. } => assert!(said.contains(cause), "{said}"),
            other => panic!("{cause}: {other:?}"),
        }
        assert_eq!(
            contents(&mut twins.kept).await,
            before,
            "nothing is changed"
        );
    }
}
