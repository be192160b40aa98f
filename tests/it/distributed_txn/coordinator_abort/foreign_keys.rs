//! Global row locks along foreign keys: no session can change a parent or child row in a way that would
//! prevent an undo.

use super::global_row_lock::{WAITING, new_session};
use super::{abort_commit, block_decision, direct, two_sessions};
use crate::distributed_txn::atomic::wait_for;
use crate::distributed_txn::undo::fixture::{COUNT_LOCKS, LOCK_TABLE, contents};
use crate::harness::cluster::error_of;
use crate::harness::module_cluster::ModuleCluster;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use tokio::sync::{Mutex, MutexGuard};

/// Begins a transaction whose coordinator is the first shard.
pub(super) const BEGIN_S1: [&str; 2] = ["BEGIN", "UPDATE t SET v = v + 1 WHERE id = 1"];

/// Two proxy sessions and a direct connection to the second shard.
///
/// The fixtures share a cluster, so only one test holds one at a time.
pub(super) type FkFixture = ([Conn; 3], MutexGuard<'static, ()>);

/// Creates and fills tables on the second shard.
pub(super) async fn fixture_with(tables: &[&str], rows: &[&str]) -> FkFixture {
    static ALONE: Mutex<()> = Mutex::const_new(());
    static SHARED: ModuleCluster = ModuleCluster::new(super::start_cluster);
    super::CLUSTER.with(|own| own.get_or_init(|| SHARED.get()).clone());
    let alone = ALONE.lock().await;
    let [mut a, b] = two_sessions("compensating").await;
    for table in tables {
        let create = format!("CREATE TABLE {table} SHARD BY SINGLE ON s2");
        run(&mut a, &[&create]).await;
    }
    run(&mut a, rows).await;
    let second = direct(&mut a, 1).await;
    ([a, b, second], alone)
}

/// Parent 1 has a child in `kept`, parent 2 in `goes`. `notes` has a reserved column name, so no undo log.
async fn fixture() -> FkFixture {
    let tables = [
        "parent (id INT PRIMARY KEY, name VARCHAR(9) UNIQUE, v INT)",
        "kept (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES parent (id))",
        "goes (id INT PRIMARY KEY, p INT, v INT, \
         FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE)",
        "notes (name CHAR(20), undo_seq INT INVISIBLE, FOREIGN KEY (name) REFERENCES parent (name))",
        "tree (id INT UNSIGNED PRIMARY KEY, up INT ZEROFILL, FOREIGN KEY (up) REFERENCES tree (id))",
    ];
    let rows = [
        "INSERT INTO parent (id) VALUES (1), (2), (3)",
        "INSERT INTO kept VALUES (1, 1)",
        "INSERT INTO goes VALUES (1, 2, 0)",
        "INSERT INTO tree VALUES (1, NULL), (2, 1)",
    ];
    fixture_with(&tables, &rows).await
}

async fn assert_blocked(cases: &[(&str, &str)]) {
    let (conns, _alone) = fixture().await;
    assert_blocked_in(conns, cases).await;
}

/// For each `(change, write)`, asserts that `write` is blocked while `change` is in doubt, and that `change`
/// is then undone completely.
pub(super) async fn assert_blocked_in(conns: [Conn; 3], cases: &[(&str, &str)]) {
    let [mut a, mut b, mut second] = conns;
    let before = contents(&mut second).await;
    for (change, write) in cases {
        // Create the lock tables now: an older snapshot could not use them.
        run(&mut a, &[&BEGIN_S1[..], &[change, "ROLLBACK"]].concat()).await;
        // This session's snapshot is older than the lock record.
        run(&mut b, &["BEGIN", "SELECT * FROM t WHERE id = 2"]).await;
        run(&mut a, &[&BEGIN_S1[..], &[change]].concat()).await;
        let (error, _) = abort_commit(&mut a, async {
            let (code, text) = error_of(&mut b, write).await;
            assert!(code == 1213 && text.contains("in doubt"), "{write}: {text}");
        })
        .await;
        assert_eq!(error.0, 1213, "{change}: {error:?}");
        assert_eq!(contents(&mut second).await, before, "{change}");
    }
}

#[tokio::test]
async fn in_doubt_parent_cannot_be_referenced() {
    let new = "INSERT INTO parent VALUES (7, 'new', 0)";
    assert_blocked(&[
        (new, "INSERT INTO kept VALUES (7, 7)"),
        (new, "UPDATE IGNORE goes SET p = 7"),
        (new, "INSERT INTO notes VALUES ('NEW ')"),
        (
            "UPDATE parent SET id = 7 WHERE id = 3",
            "UPDATE kept SET p = 7",
        ),
        (
            "INSERT INTO tree VALUES (7, 1)",
            "INSERT INTO tree VALUES (8, 7)",
        ),
    ])
    .await;
}

#[tokio::test]
async fn parent_of_in_doubt_child_cannot_be_removed() {
    let [first, second, third] = [1, 2, 3].map(|id| format!("DELETE FROM parent WHERE id = {id}"));
    assert_blocked(&[
        ("DELETE FROM kept", &first),
        (
            "UPDATE kept SET p = 3",
            "UPDATE parent SET id = 7 WHERE id = 1",
        ),
        ("DELETE FROM goes", &second),
        ("UPDATE goes SET v = 1", &second),
        ("UPDATE goes SET p = 3", &third),
        (
            "INSERT INTO goes VALUES (7, 3, 0)",
            "REPLACE INTO parent (id) VALUES (3)",
        ),
        (
            "DELETE FROM tree WHERE id = 2",
            "DELETE FROM tree WHERE id = 1",
        ),
    ])
    .await;
}

#[tokio::test]
async fn renamed_parent_of_in_doubt_child_cannot_be_removed() {
    let ([mut a, mut b, _], _alone) = fixture().await;
    run(&mut a, &[&BEGIN_S1[..], &["DELETE FROM kept"]].concat()).await;
    let (error, _) = abort_commit(&mut a, async {
        // The participant's write restores the triggers.
        let steps = [
            "RENAME TABLE parent TO renamed",
            "BEGIN",
            "INSERT INTO t VALUES (10, 0)",
            "INSERT INTO kept VALUES (7, 3)",
            "ROLLBACK",
        ];
        run(&mut b, &steps).await;
        assert_eq!(
            error_of(&mut b, "DELETE FROM renamed WHERE id = 1").await.0,
            1213
        );
    })
    .await;
    assert_eq!(error.0, 1213, "{error:?}");
}

#[tokio::test]
async fn writers_wait_until_coordinator_commits() {
    let ([mut a, mut b, mut second], _alone) = fixture().await;
    for (change, write) in [
        (
            "INSERT INTO parent (id) VALUES (7)",
            "INSERT INTO kept VALUES (7, 7)",
        ),
        (
            "DELETE FROM kept WHERE p = 1",
            "DELETE FROM parent WHERE id = 1",
        ),
    ] {
        run(&mut a, &[&BEGIN_S1[..], &[change]].concat()).await;
        let (mut blocker, _) = block_decision(&mut a).await;
        let is_there = "SELECT COUNT(*) FROM shardwright_sys.provisional WHERE gid = UNHEX('{}')";
        let gid: Option<String> = a.query_first("SELECT @@shardwright_gid").await.unwrap();
        let is_there = is_there.replace("{}", &gid.unwrap());
        tokio::join!(run(&mut a, &["COMMIT"]), async {
            wait_for(&mut second, &is_there, 1).await;
            let (written, ()) = tokio::join!(b.query_drop(write), async {
                wait_for(&mut second, WAITING, 1).await;
                run(&mut blocker, &["ROLLBACK"]).await;
            });
            written.unwrap();
        });
        assert_eq!((b.affected_rows(), b.get_warnings()), (1, 0));
    }
    // Only sentinels remain, which have no hash in their middle.
    let others = format!(
        "SELECT COUNT(*) FROM {LOCK_TABLE} WHERE HEX(MID(mark, 5, 4)) NOT IN ('00000000', 'FFFFFFFF')"
    );
    wait_for(&mut second, &others, 0).await;
}

/// No statement waits for a lock here, and each transaction uses both tables on its first attempt.
#[tokio::test]
async fn siblings_and_unrelated_parents_do_not_block_each_other() {
    let ([mut a, b, mut second], _alone) = fixture().await;
    let first = [
        "INSERT INTO parent (id) SELECT id + 10 FROM parent",
        "INSERT INTO parent (id) VALUES (4), (20)",
        // The last two rows bound the gap that the server locks when it searches for children.
        "INSERT INTO kept VALUES (11, 3), (12, 3), (13, 3), (4, 4), (20, 20)",
        "INSERT INTO goes VALUES (9, 3, 0)",
        "COMMIT",
    ];
    run(&mut a, &[&BEGIN_S1[..], &first].concat()).await;
    // Without the lock table's sentinel rows, a single gap lock would block every session.
    wait_for(&mut second, COUNT_LOCKS, 0).await;
    let save = format!("CREATE TEMPORARY TABLE sentinels SELECT * FROM {LOCK_TABLE}");
    run(&mut second, &[&save, &format!("DELETE FROM {LOCK_TABLE}")]).await;
    let mut sessions = [new_session(&mut a).await, b, a];
    for (n, c) in (1..).zip(&mut sessions) {
        run(c, &["SET innodb_lock_wait_timeout = 0", "BEGIN"]).await;
        // The first session uses only the second shard.
        let first_id = [None, Some(1), Some(10)][n - 1];
        if let Some(id) = first_id {
            run(c, &[&format!("REPLACE INTO t VALUES ({id}, 0)")]).await;
        }
    }
    for step in [
        "INSERT INTO kept VALUES (2#, 3)",
        "INSERT INTO goes VALUES (2#, 3, 0)",
        "DELETE FROM kept WHERE id = 1#",
        "UPDATE parent SET id = 3# WHERE id = 1#",
        "INSERT INTO parent (id) VALUES (4#)",
        "INSERT INTO kept VALUES (4#, 4#), (5#, 3)",
        "COMMIT",
    ] {
        for (n, c) in (1..).zip(&mut sessions) {
            run(c, &[&step.replace('#', &format!("{n}"))]).await;
        }
    }
    let restore = format!("INSERT INTO {LOCK_TABLE} SELECT * FROM sentinels");
    run(&mut second, &[&restore]).await;
}

#[tokio::test]
async fn related_tables_can_be_locked_and_altered() {
    let ([mut a, mut b, mut second], _alone) = fixture().await;
    let change = [&BEGIN_S1[..], &["UPDATE parent SET v = 1", "COMMIT"]].concat();
    run(&mut a, &change).await;
    let writes = [
        "INSERT INTO parent (id) VALUES (7)",
        "INSERT INTO kept VALUES (7, 7)",
        "DELETE FROM kept WHERE id = 7",
        "DELETE FROM parent WHERE id = 7",
    ];
    let lock = ["LOCK TABLES parent WRITE, kept WRITE"];
    let isolate = ["UNLOCK TABLES", "SET innodb_snapshot_isolation = ON"];
    run(&mut b, &[&lock[..], &writes, &isolate, &writes].concat()).await;
    // The table's own triggers are dropped, and those that serve its parent keep working.
    run(&mut b, &["ALTER TABLE kept CHANGE p q INT"]).await;
    run(&mut b, &writes).await;
    run(&mut a, &[&BEGIN_S1[..], &writes[..1]].concat()).await;
    let write = async { assert_eq!(error_of(&mut b, writes[1]).await.0, 1213) };
    assert_eq!(abort_commit(&mut a, write).await.0.0, 1213);

    for table in ["parent", "kept", "goes"] {
        run(&mut b, &[&format!("ALTER TABLE {table} COMMENT 'changed'")]).await;
    }
    let left = "SELECT (SELECT COUNT(*) FROM information_schema.TRIGGERS \
        WHERE TRIGGER_SCHEMA = DATABASE() AND EVENT_OBJECT_TABLE <> 't') + \
        (SELECT COUNT(*) FROM mysql.tables_priv WHERE Db = DATABASE() AND Table_name <> 't')";
    assert_eq!(second.query_first(left).await.unwrap(), Some(0));
}

#[tokio::test]
async fn triggers_with_missing_column_block_no_write() {
    let ([mut a, _, mut second], _alone) = fixture().await;
    let change = [&BEGIN_S1[..], &["UPDATE parent SET v = 1", "COMMIT"]].concat();
    run(&mut a, &change).await;
    let behind_the_proxy = [
        "ALTER TABLE notes CHANGE name title CHAR(20)",
        "INSERT INTO notes VALUES (NULL)",
        "DELETE FROM parent WHERE id = 3",
    ];
    run(&mut second, &behind_the_proxy).await;
}

#[tokio::test]
async fn children_share_the_lock_record_of_their_parent() {
    let ([mut a, mut b, mut second], _alone) = fixture().await;
    let new = ["INSERT INTO parent (id) VALUES (7)"];
    run(&mut a, &[&BEGIN_S1[..], &new].concat()).await;
    let gid: Option<String> = a.query_first("SELECT @@shardwright_gid").await.unwrap();
    let signal = format!(
        "DO GET_LOCK('shardwright_stays_{}', 0)",
        gid.unwrap().to_uppercase()
    );
    let mut other = direct(&mut b, 1).await;
    let (error, _) = abort_commit(&mut a, async {
        run(&mut second, &[&signal]).await;
        for (id, c) in [(7, &mut second), (8, &mut other)] {
            let child = format!("INSERT INTO kept VALUES ({id}, 7)");
            run(c, &["SET innodb_lock_wait_timeout = 0", "BEGIN", &child]).await;
        }
        for c in [&mut second, &mut other] {
            run(c, &["ROLLBACK"]).await;
        }
    })
    .await;
    assert_eq!(error.0, 1213, "{error:?}");
}

/// The parent's proxy died right after its COMMIT, and some child always holds a shared lock on the lock
/// record.
#[tokio::test]
async fn sweep_queues_for_the_lock_record_of_a_parent() {
    let ([mut a, _, mut second], _alone) = fixture().await;
    let change = [&BEGIN_S1[..], &["UPDATE parent SET v = 1", "ROLLBACK"]].concat();
    run(&mut a, &change).await;
    let gid = "0000000000FF00000001000000000007";
    let mut child = direct(&mut a, 1).await;
    // A sweep may delete the lock record before the child has locked it.
    while second.query_first(COUNT_LOCKS).await.unwrap() == Some(0) {
        let steps = [
            "ROLLBACK",
            &format!("DO GET_LOCK('shardwright_stays_{gid}', 30)"),
            "DELETE FROM parent WHERE id = 7",
            &format!("SET @shardwright_gid = X'{gid}'"),
            "INSERT INTO parent (id) VALUES (7)",
            "SET @shardwright_gid = NULL",
            "UPDATE parent SET v = 1 WHERE id = 7",
            "BEGIN",
            "INSERT INTO kept VALUES (7, 7)",
            "DO RELEASE_ALL_LOCKS()",
        ];
        run(&mut child, &steps).await;
    }
    // A failed write requests a sweep.
    let writer = tokio::spawn(async move {
        loop {
            let _ = a.query_drop("REPLACE INTO kept VALUES (8, 7)").await;
        }
    });
    let waits = format!(
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID() \
         AND INFO LIKE 'DELETE FROM {LOCK_TABLE} WHERE mark = x%'"
    );
    wait_for(&mut second, &waits, 1).await;
    run(&mut child, &["COMMIT"]).await;
    wait_for(&mut second, COUNT_LOCKS, 0).await;
    writer.abort();
}
