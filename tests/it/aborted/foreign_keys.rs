//! The write guard along foreign keys: no session changes a parent or a child so that an undo cannot be done.

use super::guard::{WAITING, beside};
use super::{behind, refused_commit, two_sessions, veto};
use crate::atomic::comes_to;
use crate::cluster::error_of;
use crate::objects::run;
use crate::undo::twins::{contents, guard_table};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use tokio::sync::{Mutex, MutexGuard};

/// A transaction whose home is the first shard.
pub(super) const AT_HOME: [&str; 2] = ["BEGIN", "UPDATE t SET v = v + 1 WHERE id = 1"];

/// Two sessions, and one past the proxy to the second shard.
///
/// One test at a time has them: a server makes the triggers of one table after the other, and who waits for
/// that too long gets 1213.
pub(super) type Family = ([Conn; 3], MutexGuard<'static, ()>);

/// Makes tables on the second shard, and fills them.
pub(super) async fn family_of(tables: &[&str], rows: &[&str]) -> Family {
    static ALONE: Mutex<()> = Mutex::const_new(());
    let alone = ALONE.lock().await;
    let [mut a, b] = two_sessions("compensating").await;
    for table in tables {
        let create = format!("CREATE TABLE {table} SHARD BY SINGLE ON s2");
        run(&mut a, &[&create]).await;
    }
    run(&mut a, rows).await;
    let second = behind(&mut a, 1).await;
    ([a, b, second], alone)
}

/// Parents 1 and 2 have a child each, in `kept` and in `goes`. `notes` has no primary key, and so no images.
async fn family() -> Family {
    let tables = [
        "parent (id INT PRIMARY KEY, name VARCHAR(9) UNIQUE, v INT)",
        "kept (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES parent (id))",
        "goes (id INT PRIMARY KEY, p INT, v INT, \
         FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE)",
        "notes (name CHAR(20), FOREIGN KEY (name) REFERENCES parent (name))",
        "tree (id INT UNSIGNED PRIMARY KEY, up INT ZEROFILL, FOREIGN KEY (up) REFERENCES tree (id))",
    ];
    let rows = [
        "INSERT INTO parent (id) VALUES (1), (2), (3)",
        "INSERT INTO kept VALUES (1, 1)",
        "INSERT INTO goes VALUES (1, 2, 0)",
        "INSERT INTO tree VALUES (1, NULL), (2, 1)",
    ];
    family_of(&tables, &rows).await
}

async fn stops(cases: &[(&str, &str)]) {
    stops_in(family().await, cases).await;
}

/// Each change is in doubt while its write is stopped, and is undone completely.
pub(super) async fn stops_in(([mut a, mut b, mut second], _alone): Family, cases: &[(&str, &str)]) {
    let before = contents(&mut second).await;
    for (change, write) in cases {
        // The guard tables are made now: a snapshot that is older cannot use them.
        run(&mut a, &[&AT_HOME[..], &[change, "ROLLBACK"]].concat()).await;
        // Its snapshot is older than the mark.
        run(&mut b, &["BEGIN", "SELECT * FROM t WHERE id = 2"]).await;
        run(&mut a, &[&AT_HOME[..], &[change]].concat()).await;
        let (error, _) = refused_commit(&mut a, async {
            let (code, text) = error_of(&mut b, write).await;
            assert!(code == 1213 && text.contains("in doubt"), "{write}: {text}");
        })
        .await;
        assert_eq!(error.0, 1213, "{change}: {error:?}");
        assert_eq!(contents(&mut second).await, before, "{change}");
    }
}

#[tokio::test]
async fn a_parent_in_doubt_gets_no_children() {
    let new = "INSERT INTO parent VALUES (7, 'new', 0)";
    stops(&[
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
async fn the_parent_of_a_child_in_doubt_stays() {
    let [first, second, third] = [1, 2, 3].map(|id| format!("DELETE FROM parent WHERE id = {id}"));
    stops(&[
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
async fn writers_wait_and_go_on_when_home_commits() {
    let ([mut a, mut b, mut second], _alone) = family().await;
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
        run(&mut a, &[&AT_HOME[..], &[change]].concat()).await;
        let (mut veto, _) = veto(&mut a).await;
        let is_there = "SELECT COUNT(*) FROM shardwright_sys.provisional WHERE gid = UNHEX('{}')";
        let gid: Option<String> = a.query_first("SELECT @@shardwright_gid").await.unwrap();
        let is_there = is_there.replace("{}", &gid.unwrap());
        tokio::join!(run(&mut a, &["COMMIT"]), async {
            comes_to(&mut second, &is_there, 1).await;
            let (written, ()) = tokio::join!(b.query_drop(write), async {
                comes_to(&mut second, WAITING, 1).await;
                run(&mut veto, &["ROLLBACK"]).await;
            });
            written.unwrap();
        });
        assert_eq!((b.affected_rows(), b.get_warnings()), (1, 0));
    }
    for table in ["parent", "kept"] {
        let guard = guard_table(&mut second, table).await;
        comes_to(&mut second, &format!("SELECT COUNT(*) FROM {guard}"), 1024).await;
    }
}

/// No lock is waited for here, and each transaction uses both tables at its first attempt.
#[tokio::test]
async fn children_of_one_parent_and_other_parents_do_not_meet() {
    let ([mut a, b, mut second], _alone) = family().await;
    let first = [
        "INSERT INTO parent (id) SELECT id + 10 FROM parent",
        "INSERT INTO parent (id) VALUES (4), (20)",
        // The last two bound the gap that the server locks when it searches for children.
        "INSERT INTO kept VALUES (11, 3), (12, 3), (13, 3), (4, 4), (20, 20)",
        "INSERT INTO goes VALUES (9, 3, 0)",
        "COMMIT",
    ];
    run(&mut a, &[&AT_HOME[..], &first].concat()).await;
    // Without posts, a lock on a gap would be in the way of all.
    for table in ["parent", "kept", "goes"] {
        let guard = guard_table(&mut second, table).await;
        comes_to(&mut second, &format!("SELECT COUNT(gid) FROM {guard}"), 0).await;
        run(&mut second, &[&format!("DELETE FROM {guard}")]).await;
    }
    let mut sessions = [beside(&mut a).await, b, a];
    for (n, c) in (1..).zip(&mut sessions) {
        run(c, &["SET innodb_lock_wait_timeout = 0", "BEGIN"]).await;
        // The first stays on the second shard.
        let at_home = [None, Some(1), Some(10)][n - 1];
        if let Some(id) = at_home {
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
}

#[tokio::test]
async fn related_tables_can_be_locked_and_changed() {
    let ([mut a, mut b, mut second], _alone) = family().await;
    let change = [&AT_HOME[..], &["UPDATE parent SET v = 1", "COMMIT"]].concat();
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
    // Its own triggers go, and those of its parent's stay in working order.
    run(&mut b, &["ALTER TABLE kept CHANGE p q INT"]).await;
    run(&mut b, &writes).await;
    run(&mut a, &[&AT_HOME[..], &writes[..1]].concat()).await;
    let write = async { assert_eq!(error_of(&mut b, writes[1]).await.0, 1213) };
    assert_eq!(refused_commit(&mut a, write).await.0.0, 1213);

    for table in ["parent", "kept", "goes"] {
        run(&mut b, &[&format!("ALTER TABLE {table} COMMENT 'changed'")]).await;
    }
    let left = "SELECT (SELECT COUNT(*) FROM information_schema.TRIGGERS \
        WHERE TRIGGER_SCHEMA = DATABASE() AND EVENT_OBJECT_TABLE <> 't') + \
        (SELECT COUNT(*) FROM mysql.tables_priv WHERE Db = DATABASE() AND Table_name <> 't')";
    assert_eq!(second.query_first(left).await.unwrap(), Some(0));
}

#[tokio::test]
async fn triggers_that_have_lost_a_column_or_their_guard_table_stop_no_write() {
    let ([mut a, _, mut second], _alone) = family().await;
    let change = [&AT_HOME[..], &["UPDATE parent SET v = 1", "COMMIT"]].concat();
    run(&mut a, &change).await;
    let guard = guard_table(&mut second, "kept").await;
    let behind_the_proxy = [
        "ALTER TABLE notes CHANGE name title CHAR(20)",
        "INSERT INTO notes VALUES (NULL)",
        &format!("DROP TABLE {guard}"),
        "DELETE FROM parent WHERE id = 3",
    ];
    run(&mut second, &behind_the_proxy).await;
}

#[tokio::test]
async fn children_share_the_mark_of_their_parent() {
    let ([mut a, mut b, mut second], _alone) = family().await;
    let new = ["INSERT INTO parent (id) VALUES (7)"];
    run(&mut a, &[&AT_HOME[..], &new].concat()).await;
    let gid: Option<String> = a.query_first("SELECT @@shardwright_gid").await.unwrap();
    let word = format!(
        "DO GET_LOCK('shardwright_stays_{}', 0)",
        gid.unwrap().to_uppercase()
    );
    let mut other = behind(&mut b, 1).await;
    let (error, _) = refused_commit(&mut a, async {
        run(&mut second, &[&word]).await;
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

/// The parent's proxy died right after its COMMIT, and there is always a child that shares its mark.
#[tokio::test]
async fn the_sweep_waits_its_turn_for_the_mark_of_a_parent() {
    let ([mut a, _, mut second], _alone) = family().await;
    let change = [&AT_HOME[..], &["UPDATE parent SET v = 1", "ROLLBACK"]].concat();
    run(&mut a, &change).await;
    let (gid, mut child) = ("0000000000FF00000001000000000007", behind(&mut a, 1).await);
    let guard = guard_table(&mut second, "parent").await;
    let marks = format!("SELECT COUNT(gid) FROM {guard}");
    // A sweep for another test may take the mark before the child has it.
    while second.query_first(&marks).await.unwrap() == Some(0) {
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
    // One that fails asks for a sweep.
    let writer = tokio::spawn(async move {
        loop {
            let _ = a.query_drop("REPLACE INTO kept VALUES (8, 7)").await;
        }
    });
    let waits = format!(
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID() \
         AND INFO LIKE 'DELETE FROM {guard} WHERE mark = x%'"
    );
    comes_to(&mut second, &waits, 1).await;
    run(&mut child, &["COMMIT"]).await;
    comes_to(&mut second, &marks, 0).await;
    writer.abort();
}
