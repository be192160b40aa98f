//! Multi-level foreign key cascades: deletes on a participant, and global row locks along their paths.

use super::foreign_keys::{BEGIN_S1, FkFixture, assert_blocked_in, fixture_with};
use super::global_row_lock::WAITING;
use super::{abort_commit, block_decision, direct};
use crate::distributed_txn::atomic::wait_for;
use crate::distributed_txn::undo::fixture::contents;
use crate::harness::cluster::error_of;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

/// Creates a chain of tables in which row n of each table references row n of its parent.
pub(super) async fn shop() -> FkFixture {
    let tables = [
        "customers (id INT PRIMARY KEY)",
        "orders (id INT PRIMARY KEY, c INT, v INT, \
         FOREIGN KEY (c) REFERENCES customers (id) ON DELETE CASCADE)",
        "items (id INT PRIMARY KEY, o INT, code CHAR(9) UNIQUE, v INT, \
         FOREIGN KEY (o) REFERENCES orders (id) ON DELETE CASCADE)",
        "options (id INT PRIMARY KEY, i INT, v INT, \
         FOREIGN KEY (i) REFERENCES items (id) ON DELETE CASCADE)",
        "claims (id INT PRIMARY KEY, code VARCHAR(20), FOREIGN KEY (code) REFERENCES items (code))",
    ];
    let rows = [
        "INSERT INTO customers VALUES (1), (2), (3)",
        "INSERT INTO orders SELECT id, id, 0 FROM customers",
        "INSERT INTO items SELECT id, id, CONCAT('c', id), 0 FROM customers",
        "INSERT INTO options VALUES (1, 1, 0), (2, 2, 0)",
        "INSERT INTO claims VALUES (3, 'C3 ')",
    ];
    fixture_with(&tables, &rows).await
}

async fn number(c: &mut Conn, sql: &str) -> u64 {
    c.query_first(sql).await.unwrap().unwrap()
}

#[tokio::test]
async fn cascading_delete_on_a_participant_is_undone_or_committed() {
    let ([mut a, mut b, mut second], _alone) = shop().await;
    let before = contents(&mut second).await;
    let delete = [&BEGIN_S1[..], &["DELETE FROM customers WHERE id < 3"]].concat();
    run(&mut a, &delete).await;
    assert_eq!(a.affected_rows(), 2);
    let (error, _) = abort_commit(&mut a, async {
        assert_eq!(number(&mut second, "SELECT COUNT(*) FROM options").await, 0);
        let reuse = "INSERT INTO options VALUES (1, 3, 0)";
        assert_eq!(error_of(&mut b, reuse).await.0, 1213);
    })
    .await;
    assert_eq!(error.0, 1213, "{error:?}");
    assert_eq!(contents(&mut second).await, before);

    run(&mut a, &delete).await;
    // A claim references this customer's item.
    let claimed = "DELETE FROM customers WHERE id = 3";
    assert_eq!(error_of(&mut a, claimed).await.0, 1451);
    run(&mut a, &["COMMIT"]).await;
    for (table, left) in [
        ("customers", 1),
        ("orders", 1),
        ("items", 1),
        ("options", 0),
    ] {
        let count = format!("SELECT COUNT(*) FROM {table}");
        assert_eq!(number(&mut b, &count).await, left, "{table}");
    }
}

#[tokio::test]
async fn delete_is_refused_if_its_cascade_could_not_be_undone() {
    let key = "p INT, FOREIGN KEY (p) REFERENCES parent (id)";
    let tables = [
        "parent (id INT PRIMARY KEY, up INT, FOREIGN KEY (up) REFERENCES parent (id) ON DELETE CASCADE)",
        &format!("reserved (undo_seq INT, {key} ON DELETE CASCADE)"),
        &format!("nulled (undo_seq INT PRIMARY KEY, {key} ON DELETE SET NULL)"),
        &format!("goes (id INT PRIMARY KEY, {key} ON DELETE CASCADE)"),
        &format!("stays (id INT PRIMARY KEY, {key})"),
    ];
    let rows = [
        "INSERT INTO parent (id) VALUES (1), (2), (3), (4), (5)",
        "INSERT INTO parent VALUES (6, 4)",
        "INSERT INTO reserved VALUES (1, 1)",
        "INSERT INTO nulled VALUES (1, 2)",
        "INSERT INTO goes SELECT id, id FROM parent WHERE id < 6",
        "INSERT INTO stays VALUES (1, 5)",
    ];
    let ([mut a, _, mut second], _alone) = fixture_with(&tables, &rows).await;
    run(&mut a, &BEGIN_S1).await;
    for (id, expected) in [(1, 1235), (2, 1235), (4, 1235), (5, 1451)] {
        let delete = format!("DELETE IGNORE FROM parent WHERE id = {id}");
        let (code, text) = error_of(&mut a, &delete).await;
        assert_eq!(code, expected, "{id}: {text}");
    }
    let childless = [
        "DELETE FROM parent WHERE id = 6",
        "INSERT INTO parent VALUES (6, 4)",
        "COMMIT",
    ];
    run(&mut a, &childless).await;
    let goes = "SELECT COUNT(*) FROM goes";
    assert_eq!(number(&mut second, goes).await, 5);
}

#[tokio::test]
async fn row_that_references_only_itself_is_deleted_and_undone() {
    let tables = ["tree (id VARCHAR(9) PRIMARY KEY, root VARCHAR(9), \
         FOREIGN KEY (root) REFERENCES tree (id) ON DELETE CASCADE ON UPDATE CASCADE)"];
    let rows = ["INSERT INTO tree VALUES ('a', 'a'), ('b', 'b'), ('c', 'b')"];
    let ([mut a, _, mut second], _alone) = fixture_with(&tables, &rows).await;
    let before = contents(&mut second).await;
    run(&mut a, &BEGIN_S1).await;
    let with_child = "DELETE FROM tree WHERE id = 'b'";
    assert_eq!(error_of(&mut a, with_child).await.0, 1235);
    let changes = [
        "DELETE FROM tree WHERE id = 'a'",
        "INSERT INTO tree VALUES ('d', 'd'), ('e', 'd')",
    ];
    run(&mut a, &changes).await;
    let (error, _) = abort_commit(&mut a, async {}).await;
    assert_eq!(error.0, 1213, "{error:?}");
    assert_eq!(contents(&mut second).await, before);
}

#[tokio::test]
async fn ancestors_of_in_doubt_row_cannot_be_deleted() {
    let cases = [
        (
            "UPDATE options SET v = 1",
            "DELETE FROM orders WHERE id = 1",
        ),
        ("DELETE FROM options", "REPLACE INTO customers VALUES (2)"),
        (
            "INSERT INTO options VALUES (7, 1, 0)",
            "DELETE orders FROM orders JOIN items ON o = orders.id WHERE code = 'c1'",
        ),
        // The foreign key of `claims` itself does not cascade.
        ("DELETE FROM claims", "DELETE FROM customers WHERE id = 3"),
    ];
    let (conns, _alone) = shop().await;
    assert_blocked_in(conns, &cases).await;
}

#[tokio::test]
async fn keys_that_cascade_to_in_doubt_row_cannot_change() {
    let tables = [
        "lands (id INT PRIMARY KEY)",
        "towns (land INT, n INT, UNIQUE (land, n), \
         FOREIGN KEY (land) REFERENCES lands (id) ON UPDATE CASCADE ON DELETE SET NULL)",
        "streets (id INT PRIMARY KEY, land INT, n INT, v INT, \
         FOREIGN KEY (land, n) REFERENCES towns (land, n) ON UPDATE CASCADE)",
    ];
    let rows = [
        "INSERT INTO lands VALUES (1)",
        "INSERT INTO towns VALUES (1, 1), (1, 2)",
        "INSERT INTO streets VALUES (1, 1, 2, 0)",
    ];
    let cases = [
        ("DELETE FROM streets", "UPDATE lands SET id = 7"),
        ("UPDATE streets SET n = 1", "DELETE FROM lands"),
    ];
    let (conns, _alone) = fixture_with(&tables, &rows).await;
    assert_blocked_in(conns, &cases).await;
}

/// The second chain has the maximum cascade depth that a server allows.
#[tokio::test]
async fn ancestors_in_self_referencing_table_cannot_be_deleted() {
    let tables = [
        "posts (id INT PRIMARY KEY, up INT, root INT, v INT, \
         FOREIGN KEY (up) REFERENCES posts (id) ON DELETE CASCADE, \
         FOREIGN KEY (root) REFERENCES posts (id) ON DELETE CASCADE)",
        "likes (id INT PRIMARY KEY, post INT, FOREIGN KEY (post) REFERENCES posts (id))",
    ];
    let chain: String = (11..25)
        .map(|n| format!(", ({n}, {}, NULL, 0)", n - 1))
        .collect();
    let rows = [
        &*format!(
            "INSERT INTO posts VALUES (1, NULL, 1, 0), (2, NULL, 1, 0), (3, 2, NULL, 0), \
             (10, NULL, NULL, 0){chain}"
        ),
        "INSERT INTO likes VALUES (1, 24)",
    ];
    let [first, second] = [1, 10].map(|id| format!("DELETE FROM posts WHERE id = {id}"));
    let cases = [
        ("UPDATE posts SET v = 1 WHERE id = 3", &*first),
        ("UPDATE posts SET v = 1 WHERE id = 24", &second),
        ("DELETE FROM likes", &second),
    ];
    let (conns, _alone) = fixture_with(&tables, &rows).await;
    assert_blocked_in(conns, &cases).await;
}

#[tokio::test]
async fn other_writes_proceed_and_lock_follows_a_reparented_row() {
    let ([mut a, mut b, mut second], _alone) = shop().await;
    // Every statement succeeds on the first attempt.
    let first = [
        "INSERT INTO orders VALUES (7, 1, 0)",
        "INSERT INTO items VALUES (7, 7, NULL, 0)",
        "INSERT INTO options VALUES (7, 7, 0)",
        "COMMIT",
    ];
    run(&mut a, &[&BEGIN_S1[..], &first].concat()).await;
    let change = ["UPDATE options SET v = 1 WHERE id = 1"];
    run(&mut a, &[&BEGIN_S1[..], &change].concat()).await;
    // No ancestor of the row is locked.
    let others = [
        "SET innodb_lock_wait_timeout = 0",
        "UPDATE orders SET v = 1",
        "UPDATE items SET v = 1",
        "DELETE FROM customers WHERE id = 2",
    ];
    run(&mut b, &others).await;
    let (error, _) = abort_commit(&mut a, async {
        let moves = [
            "SET innodb_lock_wait_timeout = DEFAULT",
            "UPDATE items SET o = 7 WHERE id = 1",
            "DELETE FROM orders WHERE id = 1",
        ];
        run(&mut b, &moves).await;
        let delete = "DELETE FROM orders WHERE id = 7";
        assert_eq!(error_of(&mut b, delete).await.0, 1213);
        run(&mut second, &["LOCK TABLES orders WRITE"]).await;
        assert_eq!(error_of(&mut second, delete).await.0, 1205);
        run(&mut second, &["UNLOCK TABLES"]).await;
    })
    .await;
    assert_eq!(error.0, 1213, "{error:?}");
    let rows: Vec<(u32, u32)> = b
        .query("SELECT id, v FROM options ORDER BY id")
        .await
        .unwrap();
    assert_eq!(rows, [(1, 0), (7, 0)]);
}

/// READ COMMITTED takes no gap locks, so the rows themselves must be locked, or the lock check would miss new
/// children.
#[tokio::test]
async fn cascade_waits_with_rows_locked_until_coordinator_commits() {
    let ([mut a, mut b, mut second], _alone) = shop().await;
    let claim = ["DELETE FROM claims", "ROLLBACK"];
    run(&mut a, &[&BEGIN_S1[..], &claim].concat()).await;
    let level = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
    run(&mut b, &[level]).await;
    run(&mut second, &["SET innodb_lock_wait_timeout = 0"]).await;
    run(&mut a, &[&BEGIN_S1[..], &claim[..1]].concat()).await;
    let (mut blocker, gid) = block_decision(&mut a).await;
    let is_there = format!("SELECT COUNT(*) FROM shardwright_sys.provisional WHERE gid = X'{gid}'");
    tokio::join!(run(&mut a, &["COMMIT"]), async {
        wait_for(&mut second, &is_there, 1).await;
        let (deleted, ()) =
            tokio::join!(b.query_drop("DELETE FROM customers WHERE id = 3"), async {
                wait_for(&mut second, WAITING, 1).await;
                for child in ["items VALUES (8, 3, NULL, 0)", "claims VALUES (8, 'c3')"] {
                    let (_, text) = error_of(&mut second, &format!("INSERT INTO {child}")).await;
                    assert!(text.contains("Lock wait timeout"), "{child}: {text}");
                }
                run(&mut blocker, &["ROLLBACK"]).await;
            });
        deleted.unwrap();
    });
    assert_eq!((b.affected_rows(), b.get_warnings()), (1, 0));
    assert_eq!(number(&mut b, "SELECT COUNT(*) FROM items").await, 2);
}

#[tokio::test]
async fn tables_on_the_cascade_path_can_be_altered() {
    let ([mut a, mut b, mut second], _alone) = shop().await;
    let change = [&BEGIN_S1[..], &["UPDATE options SET v = v + 1"]].concat();
    run(&mut a, &[&change[..], &["COMMIT"]].concat()).await;
    let steps = [
        "ALTER TABLE items RENAME INDEX o TO of_order",
        "DELETE FROM customers WHERE id = 2",
    ];
    run(&mut b, &steps).await;
    run(&mut a, &change).await;
    let write = async {
        assert_eq!(
            error_of(&mut b, "DELETE FROM customers WHERE id = 1")
                .await
                .0,
            1213
        )
    };
    assert_eq!(abort_commit(&mut a, write).await.0.0, 1213);
    let index = "ALTER TABLE items RENAME INDEX of_order TO o";
    run(&mut direct(&mut b, 1).await, &[index]).await;
    run(&mut b, &["DELETE FROM customers WHERE id = 1"]).await;

    for table in ["options", "claims", "items", "orders"] {
        run(&mut b, &[&format!("DROP TABLE {table}")]).await;
    }
    let left = "SELECT (SELECT COUNT(*) FROM information_schema.TRIGGERS \
        WHERE TRIGGER_SCHEMA = DATABASE() AND EVENT_OBJECT_TABLE <> 't') + \
        (SELECT COUNT(*) FROM mysql.tables_priv WHERE Db = DATABASE() AND Table_name <> 't')";
    assert_eq!(number(&mut second, left).await, 0);
}

#[tokio::test]
async fn dead_end_cascades_need_no_triggers_and_too_many_paths_are_refused() {
    let key = |column, to| format!("FOREIGN KEY ({column}) REFERENCES {to} (id) ON");
    let tree = |name, to| {
        let [up, above] = [key("up", name), key("p", to)];
        format!(
            "{name} (id INT PRIMARY KEY, up INT, p INT, {up} DELETE CASCADE, {above} DELETE CASCADE)"
        )
    };
    let table = |name, to, rule| {
        format!(
            "{name} (id INT PRIMARY KEY, p INT, {} {rule})",
            key("p", to)
        )
    };
    let tables = [
        "top (id INT PRIMARY KEY)",
        &table("middle", "top", "DELETE SET NULL ON UPDATE CASCADE"),
        &table("low", "middle", "DELETE CASCADE"),
        "root (id INT PRIMARY KEY)",
        &tree("one", "root"),
        &tree("two", "one"),
        &tree("three", "two"),
    ];
    let ([mut a, _, mut second], _alone) = fixture_with(&tables, &[]).await;
    let low = ["INSERT INTO low VALUES (1, NULL)"];
    run(&mut a, &[&BEGIN_S1[..], &low].concat()).await;
    let walks = "SELECT COUNT(*) FROM information_schema.TRIGGERS \
        WHERE TRIGGER_SCHEMA = DATABASE() AND ACTION_STATEMENT LIKE '% AS walked %'";
    assert_eq!(number(&mut second, walks).await, 0);
    let insert = "INSERT INTO three (id) VALUES (1)";
    let (code, text) = error_of(&mut a, insert).await;
    assert!(code == 1235 && text.contains("more paths"), "{text}");
    run(&mut a, &["COMMIT", insert]).await;
}

#[tokio::test]
async fn update_cascades_that_cannot_be_locked_are_refused() {
    let tables = [
        "pairs (a INT, b INT, kind ENUM('x') NOT NULL, PRIMARY KEY (a, b))",
        "whole (a INT, b INT, n INT, PRIMARY KEY (a, b, n), \
         FOREIGN KEY (a, b) REFERENCES pairs (a, b) ON UPDATE CASCADE)",
        "half (a INT PRIMARY KEY, b INT, FOREIGN KEY (a, b) REFERENCES pairs (a, b) ON UPDATE CASCADE)",
        "other (b INT PRIMARY KEY)",
        "shared (id INT PRIMARY KEY, a INT, b INT, FOREIGN KEY (b) REFERENCES other (b), \
         FOREIGN KEY (a, b) REFERENCES pairs (a, b) ON UPDATE CASCADE)",
        "below (id INT PRIMARY KEY, a INT, b INT, n INT, FOREIGN KEY (a, b, n) REFERENCES whole (a, b, n))",
    ];
    let ([mut a, _, _], _alone) = fixture_with(&tables, &[]).await;
    run(&mut a, &[&BEGIN_S1[..], &["DELETE FROM whole"]].concat()).await;
    for (table, why) in [
        ("half", "its key PRIMARY"),
        ("other", "writes into its key"),
        ("below", "ENUM column kind"),
    ] {
        let (code, text) = error_of(&mut a, &format!("DELETE FROM {table}")).await;
        assert!(code == 1235 && text.contains(why), "{table}: {text}");
    }
    run(&mut a, &["DELETE FROM shared", "COMMIT"]).await;
}
