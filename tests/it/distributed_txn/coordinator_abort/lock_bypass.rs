//! Lock-check bypass: writers skip the global row lock check while a table has no lock records, and never
//! while it has one.

use super::two_sessions_at;
use crate::distributed_txn::atomic::wait_for;
use crate::distributed_txn::undo::fixture::{COUNT_LOCKS, LOCK_TABLE};
use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::configured::servers_of;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const BOTH: [&str; 3] = [
    "BEGIN",
    "UPDATE t SET v = v + 5 WHERE id = 1",
    "UPDATE t SET v = v + 5 WHERE id = 2",
];
const GID: &str = "X'ff00000000ff00000001000000000001'";

/// A direct connection to the second shard of a private cluster.
struct Participant {
    conn: Conn,
    port: u16,
    db: String,
}

impl Participant {
    async fn of(cluster: &Cluster, c: &mut Conn) -> Participant {
        let db: String = c.query_first("SELECT DATABASE()").await.unwrap().unwrap();
        let port = servers_of(cluster, 2)[1].port;
        let mut conn = connect(port).await;
        run(&mut conn, &[&format!("USE {db}")]).await;
        Participant { conn, port, db }
    }

    async fn another(&self) -> Conn {
        let mut conn = connect(self.port).await;
        run(&mut conn, &[&format!("USE {}", self.db)]).await;
        conn
    }

    /// Name of the lock that lets deletes from a table skip the check.
    async fn lock(&mut self, table: &str) -> String {
        let sql = format!(
            "SELECT REGEXP_SUBSTR(ACTION_STATEMENT, '[0-9a-f]{{32}}_[0-9]+_1') \
             FROM information_schema.TRIGGERS \
             WHERE TRIGGER_SCHEMA = DATABASE() AND EVENT_OBJECT_TABLE = '{table}' \
             AND EVENT_MANIPULATION = 'DELETE'"
        );
        self.conn.query_first(sql).await.unwrap().unwrap()
    }

    async fn has_bypass(&mut self, table: &str) -> bool {
        let sql = format!("SELECT NOT IS_FREE_LOCK('{}')", self.lock(table).await);
        self.conn.query_first(sql).await.unwrap().unwrap()
    }

    async fn wait_for_bypass(&mut self, table: &str, has_bypass: bool) {
        let sql = format!("SELECT NOT IS_FREE_LOCK('{}')", self.lock(table).await);
        wait_for(&mut self.conn, &sql, has_bypass.into()).await;
    }

    /// Repeats `statements` until they insert exactly `rows` rows, including their triggers' inserts. Retries
    /// are needed because the bypass lapses whenever a participant ends it.
    async fn wait_for_inserts(&mut self, statements: &[&str], rows: u64) {
        let count = "SHOW SESSION STATUS LIKE 'Handler_write'";
        let mut seen = Vec::new();
        while seen.len() < 1_000 {
            run(&mut self.conn, &[&["FLUSH STATUS"], statements].concat()).await;
            let (_, now): (String, u64) = self.conn.query_first(count).await.unwrap().unwrap();
            if now == rows {
                return;
            }
            seen.push(now);
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        panic!("{statements:?}: {seen:?}");
    }
}

async fn sessions(cluster: &Cluster) -> (Conn, Participant) {
    let [mut a, _] = two_sessions_at(cluster, "compensating").await;
    let second = Participant::of(cluster, &mut a).await;
    (a, second)
}

async fn writers_check_only_the_kinds_of_lock_records_that_exist(
    a: &mut Conn,
    second: &mut Participant,
) {
    second.wait_for_inserts(&BOTH[2..], 0).await;
    second.wait_for_bypass("t", true).await;
    run(a, &BOTH).await;
    assert!(!second.has_bypass("t").await);
    let twice = [
        "INSERT INTO t VALUES (20, 0)",
        "DELETE FROM t WHERE id = 20",
    ];
    // Beside an update, only the delete needs a lock record.
    second.wait_for_inserts(&twice, 2).await;
    run(a, &["DELETE FROM t WHERE id = 2"]).await;
    second.wait_for_inserts(&twice, 3).await;
    run(a, &["ROLLBACK"]).await;
}

/// The undo that has deleted a lock record may still roll back.
async fn uncommitted_delete_of_lock_record_blocks_bypass(a: &mut Conn, second: &mut Participant) {
    run(
        a,
        &[BOTH[0], BOTH[1], "DELETE FROM t WHERE id = 2", "ROLLBACK"],
    )
    .await;
    let mut other = second.another().await;
    let set_gid = format!("SET @shardwright_gid = {GID}");
    let delete_lock = format!("DELETE FROM {LOCK_TABLE} WHERE gid = {GID}");
    let steps = [
        "ROLLBACK",
        &set_gid,
        "UPDATE t SET v = v WHERE id = 2",
        "BEGIN",
        &delete_lock,
    ];
    // A sweep may be faster.
    while other.affected_rows() == 0 {
        run(&mut other, &steps).await;
    }
    wait_for(&mut second.conn, COUNT_LOCKS, 1).await;
    // Inserts lost their bypass at the same time.
    second
        .wait_for_inserts(&["BEGIN", "INSERT INTO t VALUES (20, 0)", "ROLLBACK"], 1)
        .await;
    assert!(!second.has_bypass("t").await);
    run(&mut other, &["COMMIT"]).await;
}

async fn participant_ends_the_bypass_of_a_frozen_proxy(a: &mut Conn, second: &mut Participant) {
    let take = format!("SELECT GET_LOCK('{}', 0)", second.lock("t").await);
    let mut holder = second.another().await;
    run(a, &BOTH).await;
    wait_for(&mut holder, &take, 1).await;
    run(a, &[BOTH[2], "ROLLBACK"]).await;
    assert!(holder.ping().await.is_err());
}

/// The undo triggers of all tables use one lock table.
async fn table_locks_block_no_other_table(cluster: &Cluster, a: &mut Conn) {
    let (mut other, _) = sessions(cluster).await;
    run(&mut other, &["SET autocommit = 0", "LOCK TABLES t WRITE"]).await;
    run(
        a,
        &[
            "SET innodb_lock_wait_timeout = 1",
            BOTH[0],
            BOTH[1],
            BOTH[2],
            "ROLLBACK",
        ],
    )
    .await;
}

async fn child_inserts_no_fences_until_a_new_parent_is_locked(cluster: &Cluster) {
    let [mut a, _] = two_sessions_at(cluster, "compensating").await;
    let mut second = Participant::of(cluster, &mut a).await;
    for table in [
        "parent (id INT PRIMARY KEY)",
        "child (p INT, FOREIGN KEY (p) REFERENCES parent (id))",
    ] {
        let create = format!("CREATE TABLE {table} SHARD BY SINGLE ON s2");
        run(&mut a, &[&create]).await;
    }
    let [old, new] = [1, 7].map(|id| format!("INSERT INTO parent VALUES ({id})"));
    let [of_old, of_new] = [1, 7].map(|id| format!("INSERT INTO child VALUES ({id})"));
    run(&mut a, &[BOTH[0], BOTH[1], &old, "COMMIT"]).await;
    second.wait_for_inserts(&[&of_old], 1).await;
    run(&mut a, &[BOTH[0], BOTH[1], &new]).await;
    second.wait_for_inserts(&[&of_old], 3).await;
    // The coordinator's decision waits for this abort record, so the new parent is committed and in doubt.
    let gid: Option<String> = a.query_first("SELECT @@shardwright_gid").await.unwrap();
    let abort = format!(
        "INSERT INTO shardwright_sys.branch (gid, state) VALUES (X'{}', 'aborted')",
        gid.unwrap()
    );
    let mut coordinator = connect(servers_of(cluster, 2)[0].port).await;
    run(&mut coordinator, &["BEGIN", &abort]).await;
    let (error, ()) = tokio::join!(error_of(&mut a, "COMMIT"), async {
        wait_for(&mut second.conn, "SELECT MAX(id) FROM parent", 7).await;
        let (code, text) = error_of(&mut second.conn, &of_new).await;
        assert!(code == 1205 && text.contains("in doubt"), "{text}");
        run(&mut coordinator, &["COMMIT"]).await;
    });
    assert_eq!(error.0, 1213, "{error:?}");
    second.wait_for_inserts(&[&of_old], 1).await;
}

async fn read_only_server_grants_no_bypass(second: &mut Participant) {
    second.wait_for_bypass("t", true).await;
    run(&mut second.conn, &["SET GLOBAL read_only = 1"]).await;
    second.wait_for_bypass("t", false).await;
}

#[tokio::test]
async fn lock_check_is_bypassed_while_no_lock_records_exist() {
    let cluster = Cluster::start("lock-bypass", 2, &[]);
    let (mut a, mut second) = sessions(&cluster).await;
    writers_check_only_the_kinds_of_lock_records_that_exist(&mut a, &mut second).await;
    uncommitted_delete_of_lock_record_blocks_bypass(&mut a, &mut second).await;
    participant_ends_the_bypass_of_a_frozen_proxy(&mut a, &mut second).await;
    table_locks_block_no_other_table(&cluster, &mut a).await;
    child_inserts_no_fences_until_a_new_parent_is_locked(&cluster).await;
    read_only_server_grants_no_bypass(&mut second).await;
    cluster.stop();
}
