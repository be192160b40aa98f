//! In mode `compensating`, every kind of write is undone if the coordinator aborts and persists if it
//! commits.

use super::{abort_commit, direct, two_sessions};
use crate::distributed_txn::undo::fixture::{contents, delete_lock_records};
use crate::harness::cluster::error_of;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const ROWS: u32 = 3_000;
/// Makes the first shard the coordinator.
pub(super) const BEGIN: [&str; 2] = ["BEGIN", "UPDATE t SET v = v + 1 WHERE id = 1"];

/// Runs a statement in a transaction that the coordinator aborts, which must leave no change, and then in one
/// that commits.
async fn abort_then_commit(c: &mut Conn, sql: &str) {
    let shards = [direct(c, 0).await, direct(c, 1).await];
    abort_then_commit_on(c, shards, sql).await;
}

/// Like [`abort_then_commit`], and compares the databases that these direct connections have selected.
pub(super) async fn abort_then_commit_on(c: &mut Conn, mut shards: [Conn; 2], sql: &str) {
    let before = [
        contents(&mut shards[0]).await,
        contents(&mut shards[1]).await,
    ];
    let mut provisional = Vec::new();
    // The participant's branch is the older one, and starts its undo log later.
    run(c, &["BEGIN", "SELECT v FROM t WHERE id = 2", BEGIN[1], sql]).await;
    let meanwhile = async { provisional = contents(&mut shards[1]).await };
    let ((code, text), gid) = abort_commit(c, meanwhile).await;
    // Recovery may have started the undo, and may take longer than COMMIT waits for it.
    assert!(
        code == 1213 || text.contains("have not been undone yet"),
        "{sql}: {text}"
    );
    let waiting = format!("SELECT COUNT(*) FROM shardwright_sys.provisional WHERE gid = X'{gid}'");
    crate::distributed_txn::atomic::wait_for(&mut shards[1], &waiting, 0).await;
    assert!(provisional != before[1], "{sql}: there was nothing to undo");
    for (shard, before) in shards.iter_mut().zip(&before) {
        assert!(
            contents(shard).await == *before,
            "{sql}: the undo is incomplete"
        );
    }
    run(c, &BEGIN).await;
    run(c, &[sql]).await;
    run(c, &["COMMIT"]).await;
    assert!(
        contents(&mut shards[1]).await != before[1],
        "{sql}: the committed change is missing"
    );
}

#[tokio::test]
async fn bulk_writes_key_updates_and_reference_writes_are_undone() {
    let dir = crate::harness::temp_dir::TestDir::new("aborted-load");
    let file = dir.join("rows");
    let lines: String = (1..=ROWS).map(|id| format!("{id}\tloaded\n")).collect();
    std::fs::write(&file, lines).unwrap();
    let load = |how: &str| {
        format!(
            "LOAD DATA LOCAL INFILE '{}' {how} INTO TABLE big",
            file.display()
        )
    };
    let [mut first, _] = two_sessions("compensating").await;
    let db: String = first
        .query_first("SELECT DATABASE()")
        .await
        .unwrap()
        .unwrap();
    let mut c =
        crate::query::staged_writes::connect_with_infile(super::cluster().port, &file).await;
    let tables = [
        &format!("USE {db}"),
        "SET shardwright_transaction_mode = compensating",
        "CREATE TABLE big (id INT PRIMARY KEY, v VARCHAR(20)) SHARD BY HASH (id)",
        "CREATE TABLE copied (id INT PRIMARY KEY, v VARCHAR(20)) SHARD BY HASH (id)",
        "CREATE TABLE same (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(20)) SHARD BY REFERENCE",
    ];
    run(&mut c, &tables).await;
    for sql in [
        &*load(""),
        "INSERT INTO copied SELECT id + 1, v FROM big",
        "UPDATE big SET id = id + 10000, v = 'moved' WHERE id <= 500",
        &load("REPLACE"),
        "UPDATE t SET id = 10 WHERE id = 2",
        "INSERT INTO same (v) VALUES ('a'), ('b')",
        "INSERT INTO same SELECT id + 100, v FROM big WHERE id < 200",
        "UPDATE same JOIN copied USING (id) SET same.v = 'joined'",
        "DELETE FROM same WHERE id % 2 = 0",
        "DELETE big FROM big JOIN copied ON copied.id = big.id + 7 WHERE big.id < 300",
    ] {
        abort_then_commit(&mut c, sql).await;
    }
    let counts = "SELECT (SELECT COUNT(*) FROM big), (SELECT COUNT(*) FROM copied)";
    assert_eq!(
        c.query_first(counts).await.unwrap(),
        Some((ROWS + 500 - 299, ROWS))
    );
}

#[tokio::test]
async fn triggers_that_assign_columns_do_not_affect_restored_rows() {
    let [mut c, _] = two_sessions("compensating").await;
    let rows: Vec<String> = (1..=20).map(|id| format!("({id}, 'v')")).collect();
    let insert = format!("INSERT INTO g (id, v) VALUES {}", rows.join(", "));
    let table = "CREATE TABLE g (id INT PRIMARY KEY, v VARCHAR(20), n INT DEFAULT 0, at DATETIME(6)) \
                 SHARD BY HASH (id)";
    // The second trigger is created while the table already has undo triggers on the shard.
    let mark =
        "CREATE TRIGGER marks BEFORE INSERT ON g FOR EACH ROW SET NEW.v = CONCAT(NEW.v, '!')";
    let count = "CREATE TRIGGER counts BEFORE UPDATE ON g FOR EACH ROW \
         SET NEW.n = OLD.n + 1, NEW.at = NOW(6)";
    run(&mut c, &[table, mark]).await;
    abort_then_commit(&mut c, &insert).await;
    run(&mut c, &[count]).await;
    for sql in [
        "UPDATE g SET v = CONCAT(v, id)",
        "DELETE FROM g WHERE id > 10",
    ] {
        abort_then_commit(&mut c, sql).await;
    }
    let right = "SELECT COUNT(*) FROM g WHERE v = CONCAT('v!', id) AND n = 1";
    assert_eq!(c.query_first(right).await.unwrap(), Some(10));
    // The shards report the same table definition as the catalog, even if undo triggers precede the user's.
    let db: String = c.query_first("SELECT DATABASE()").await.unwrap().unwrap();
    let name = catalog::TableName::new(db, "g");
    let mut definitions = Vec::new();
    for server in crate::harness::configured::servers_of(&super::cluster(), 2) {
        let account = crate::distributed_txn::undo::fixture::Account {
            port: server.port,
            user: "root",
            password: "",
        };
        let info = schema::read::table(&mut account.manager().await, &name).await;
        definitions.push(info.unwrap().unwrap().definition.triggers);
    }
    assert_eq!(definitions[0], definitions[1]);
    // Setting this variable would disable the triggers.
    assert_eq!(
        error_of(&mut c, "SET @shardwright_undoing = 1").await.0,
        1193
    );

    let refuse = "CREATE TRIGGER refuses BEFORE DELETE ON g FOR EACH ROW SIGNAL SQLSTATE '45000'";
    run(&mut c, &[refuse]).await;
    let rows: Vec<String> = (11..=20).map(|id| format!("({id}, 'v')")).collect();
    let insert = format!("INSERT INTO g (id, v) VALUES {}", rows.join(", "));
    abort_then_commit(&mut c, &insert).await;
}

#[tokio::test]
async fn unsharded_table_trigger_is_recreated_and_undo_preserves_other_columns() {
    let [mut c, mut other] = two_sessions("compensating").await;
    let db: String = c.query_first("SELECT DATABASE()").await.unwrap().unwrap();
    let make = format!("CREATE DATABASE {db}_2 DEFAULT SHARD s2");
    let trigger = "CREATE TRIGGER counts BEFORE UPDATE ON g FOR EACH ROW SET NEW.n = OLD.n + 1";
    let table = "CREATE TABLE g (id INT PRIMARY KEY, v INT, w INT, n INT)";
    let there = format!("USE {db}_2");
    run(
        &mut other,
        &[
            &make,
            &there,
            table,
            "INSERT INTO g VALUES (1, 0, 0, 0)",
            trigger,
        ],
    )
    .await;
    let on_participant = format!("UPDATE {db}_2.g SET v = 5");
    let change = ["BEGIN", "UPDATE t SET v = 1 WHERE id = 1", &on_participant];
    let row = async |c: &mut Conn| c.query_first("SELECT v, w, n FROM g").await.unwrap();
    for _ in 0..2 {
        run(&mut c, &change).await;
        super::abort_commit(&mut c, async {}).await;
        assert_eq!(row(&mut other).await, Some((0, 0, 0)));
        run(&mut other, &["DROP TRIGGER counts", trigger]).await;
    }
    run(&mut c, &change).await;
    let dirty_write = async {
        delete_lock_records(&mut super::direct(&mut other, 1).await).await;
        run(&mut other, &["UPDATE g SET w = 7 WHERE id = 1"]).await;
    };
    let (_, gid) = super::abort_commit(&mut c, dirty_write).await;
    run(&mut c, &[&format!("RESOLVE TRANSACTION '{gid}' UNDO")]).await;
    crate::distributed_txn::atomic::wait_for(&mut other, "SELECT v FROM g", 0).await;
    assert_eq!(row(&mut other).await, Some((0, 7, 0)));
}
