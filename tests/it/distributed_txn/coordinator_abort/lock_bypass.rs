//! Lock-check bypass: writers skip the global row lock check while a table has no lock records, and never
//! while it has one.

use super::two_sessions_at;
use crate::distributed_txn::atomic::wait_for;
use crate::distributed_txn::undo::fixture::lock_table_of;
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

    /// Name of the lock that grants a table's lock-check bypass.
    async fn lock(&mut self, table: &str) -> String {
        let locks = lock_table_of(&mut self.conn, table).await;
        let sql = format!(
            "SELECT REPLACE(TABLE_COMMENT, 'lock-bypass ', 'shardwright_clear_') \
             FROM information_schema.TABLES WHERE CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) = '{locks}'"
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

    /// Whether `t` gets the bypass in a granting round that starts after this call. Table `u` reveals the
    /// rounds.
    async fn has_bypass_next_round(&mut self) -> bool {
        let mut coming = self.another().await;
        for _ in 0..2 {
            let ask = "DO GET_LOCK('shardwright_marks_coming', 20)";
            run(&mut coming, &[ask]).await;
            self.wait_for_bypass("u", false).await;
            run(&mut coming, &["DO RELEASE_ALL_LOCKS()"]).await;
            self.wait_for_bypass("u", true).await;
        }
        let sql = format!("SELECT NOT IS_FREE_LOCK('{}')", self.lock("t").await);
        for _ in 0..20 {
            if self.conn.query_first(&sql).await.unwrap() == Some(true) {
                return true;
            }
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        false
    }

    /// Repeats `statements` until they insert exactly `rows` rows, including their triggers' inserts. Retries
    /// are needed because the bypass lapses between rounds.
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

async fn two_tables(cluster: &Cluster) -> (Conn, Participant) {
    let [mut a, _] = two_sessions_at(cluster, "compensating").await;
    let by_list = "SHARD BY LIST (id) \
        (PARTITION one VALUES IN (1, 10) ON s1, PARTITION two VALUES IN (2, 20) ON s2)";
    let u = format!("CREATE TABLE u (id INT PRIMARY KEY) {by_list}");
    run(&mut a, &[&u, BOTH[0], BOTH[1]]).await;
    run(&mut a, &["INSERT INTO u VALUES (2)", "COMMIT"]).await;
    let second = Participant::of(cluster, &mut a).await;
    (a, second)
}

async fn writers_skip_lock_records_until_a_participant_writes(cluster: &Cluster) {
    let (mut a, mut second) = two_tables(cluster).await;
    second.wait_for_inserts(&BOTH[2..], 0).await;
    second.wait_for_bypass("t", true).await;
    run(&mut a, &BOTH).await;
    assert!(!second.has_bypass("t").await);
    // The transaction's lock record is uncommitted, and does not block the bypass of other tables.
    assert!(!second.has_bypass_next_round().await);
    let twice = [
        "INSERT INTO t VALUES (20, 0)",
        "DELETE FROM t WHERE id = 20",
    ];
    second.wait_for_inserts(&twice, 3).await;
    run(&mut a, &["COMMIT"]).await;
    second.wait_for_inserts(&twice, 1).await;
}

async fn uncommitted_delete_of_lock_record_blocks_bypass(cluster: &Cluster) {
    let (_, mut second) = two_tables(cluster).await;
    let (locks, mut other) = (
        lock_table_of(&mut second.conn, "t").await,
        second.another().await,
    );
    second.wait_for_bypass("t", true).await;
    let set_gid = format!("SET @shardwright_gid = {GID}");
    run(&mut other, &[&set_gid, BOTH[0], BOTH[2], "COMMIT"]).await;
    let delete_lock = format!("DELETE FROM {locks} WHERE gid = {GID}");
    run(&mut other, &["BEGIN", &delete_lock]).await;
    assert!(!second.has_bypass_next_round().await);
    run(&mut other, &["COMMIT"]).await;
    second.wait_for_bypass("t", true).await;
}

async fn participant_cannot_write_during_bypass(cluster: &Cluster) {
    let (mut a, mut second) = two_tables(cluster).await;
    let (lock, mut holder) = (second.lock("t").await, second.another().await);
    wait_for(&mut holder, &format!("SELECT GET_LOCK('{lock}', 5)"), 1).await;
    run(&mut a, &BOTH[..2]).await;
    assert_eq!(error_of(&mut a, BOTH[2]).await.0, 1213);
    run(&mut holder, &["DO RELEASE_ALL_LOCKS()"]).await;
    run(&mut a, &[&BOTH[..], &["COMMIT"]].concat()).await;
    let values: Vec<i64> = a.query("SELECT v FROM t ORDER BY id").await.unwrap();
    assert_eq!(values, [10, 5]);
}

async fn outdated_trigger_blocks_bypass(cluster: &Cluster) {
    let (_, mut second) = two_tables(cluster).await;
    second.wait_for_bypass("t", true).await;
    let locks = lock_table_of(&mut second.conn, "t").await;
    let end = locks.rsplit('_').next().unwrap();
    let head = format!("CREATE OR REPLACE TRIGGER shardwright_undo_insert_{end}");
    let sql = format!("{head} AFTER INSERT ON t FOR EACH ROW BEGIN END");
    run(&mut second.conn, &[&sql]).await;
    assert!(!second.has_bypass_next_round().await);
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

async fn rolled_back_lock_record_leaves_no_gap_lock(cluster: &Cluster) {
    let (mut a, mut second) = two_tables(cluster).await;
    let locks = lock_table_of(&mut second.conn, "t").await;
    let mut other = second.another().await;
    second.wait_for_bypass("t", true).await;
    let set_gid = format!("SET @shardwright_gid = {GID}");
    // A rollback to the very start of a transaction would release all its locks.
    let before = format!("INSERT INTO {locks} VALUES (x'0001', NULL)");
    let all = [&set_gid, "BEGIN", &before, "SAVEPOINT s", BOTH[2]];
    run(&mut other, &all).await;
    assert!(!second.has_bypass_next_round().await);
    run(&mut other, &["ROLLBACK TO s"]).await;
    let (no_wait, insert) = (
        "SET innodb_lock_wait_timeout = 1",
        "INSERT INTO t VALUES (20, 0)",
    );
    run(&mut a, &[no_wait, BOTH[0], BOTH[1], insert, "COMMIT"]).await;
}

async fn read_only_server_grants_no_bypass(cluster: &Cluster) {
    let (_, mut second) = two_tables(cluster).await;
    second.wait_for_bypass("t", true).await;
    run(&mut second.conn, &["SET GLOBAL read_only = 1"]).await;
    let rounds = "SELECT CAST(VARIABLE_VALUE AS SIGNED) FROM information_schema.GLOBAL_STATUS \
                  WHERE VARIABLE_NAME = 'COM_COMPOUND_SQL'";
    let before: i64 = second.conn.query_first(rounds).await.unwrap().unwrap();
    let later = format!("SELECT ({rounds}) >= {before} + 2");
    wait_for(&mut second.conn, &later, 1).await;
    assert!(!second.has_bypass("t").await);
    run(&mut second.conn, &["SET GLOBAL read_only = 0"]).await;
    second.wait_for_bypass("t", true).await;
}

#[tokio::test]
async fn lock_check_is_bypassed_while_no_lock_records_exist() {
    let cluster = Cluster::start("lock-bypass", 2, &[]);
    writers_skip_lock_records_until_a_participant_writes(&cluster).await;
    uncommitted_delete_of_lock_record_blocks_bypass(&cluster).await;
    participant_cannot_write_during_bypass(&cluster).await;
    outdated_trigger_blocks_bypass(&cluster).await;
    child_inserts_no_fences_until_a_new_parent_is_locked(&cluster).await;
    rolled_back_lock_record_leaves_no_gap_lock(&cluster).await;
    read_only_server_grants_no_bypass(&cluster).await;
    cluster.stop();
}
