//! While a table has no marks its writers leave the guard out, and never while it has one.

use super::two_sessions_at;
use crate::atomic::comes_to;
use crate::cluster::{Cluster, connect, error_of};
use crate::configured::servers_of;
use crate::objects::run;
use crate::undo::twins::guard_table;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const BOTH: [&str; 3] = [
    "BEGIN",
    "UPDATE t SET v = v + 5 WHERE id = 1",
    "UPDATE t SET v = v + 5 WHERE id = 2",
];
const GID: &str = "X'ff00000000ff00000001000000000001'";

/// The second shard of a cluster of its own, past the proxy.
struct Second {
    conn: Conn,
    port: u16,
    db: String,
}

impl Second {
    async fn of(cluster: &Cluster, c: &mut Conn) -> Second {
        let db: String = c.query_first("SELECT DATABASE()").await.unwrap().unwrap();
        let port = servers_of(cluster, 2)[1].port;
        let mut conn = connect(port).await;
        run(&mut conn, &[&format!("USE {db}")]).await;
        Second { conn, port, db }
    }

    async fn another(&self) -> Conn {
        let mut conn = connect(self.port).await;
        run(&mut conn, &[&format!("USE {}", self.db)]).await;
        conn
    }

    /// The name of a table's all-clear.
    async fn lock(&mut self, table: &str) -> String {
        let guard = guard_table(&mut self.conn, table).await;
        let sql = format!(
            "SELECT REPLACE(TABLE_COMMENT, 'all-clear ', 'shardwright_clear_') \
             FROM information_schema.TABLES WHERE CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) = '{guard}'"
        );
        self.conn.query_first(sql).await.unwrap().unwrap()
    }

    async fn is_given(&mut self, table: &str) -> bool {
        let sql = format!("SELECT NOT IS_FREE_LOCK('{}')", self.lock(table).await);
        self.conn.query_first(sql).await.unwrap().unwrap()
    }

    async fn until(&mut self, table: &str, is_given: bool) {
        let sql = format!("SELECT NOT IS_FREE_LOCK('{}')", self.lock(table).await);
        comes_to(&mut self.conn, &sql, is_given.into()).await;
    }

    /// Whether `t` has it in a round that began after now. Table `u` shows the rounds.
    async fn is_given_next(&mut self) -> bool {
        let mut coming = self.another().await;
        for _ in 0..2 {
            let ask = "DO GET_LOCK('shardwright_marks_coming', 20)";
            run(&mut coming, &[ask]).await;
            self.until("u", false).await;
            run(&mut coming, &["DO RELEASE_ALL_LOCKS()"]).await;
            self.until("u", true).await;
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

    /// Until statements insert so many rows, their triggers' included. Between rounds there is no all-clear.
    async fn until_inserting(&mut self, statements: &[&str], rows: u64) {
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

async fn two_tables(cluster: &Cluster) -> (Conn, Second) {
    let [mut a, _] = two_sessions_at(cluster, "compensating").await;
    let by_list = "SHARD BY LIST (id) \
        (PARTITION one VALUES IN (1, 10) ON s1, PARTITION two VALUES IN (2, 20) ON s2)";
    let u = format!("CREATE TABLE u (id INT PRIMARY KEY) {by_list}");
    run(&mut a, &[&u, BOTH[0], BOTH[1]]).await;
    run(&mut a, &["INSERT INTO u VALUES (2)", "COMMIT"]).await;
    let second = Second::of(cluster, &mut a).await;
    (a, second)
}

async fn writers_leave_no_marks_until_a_transaction_needs_the_guard(cluster: &Cluster) {
    let (mut a, mut second) = two_tables(cluster).await;
    second.until_inserting(&BOTH[2..], 0).await;
    second.until("t", true).await;
    run(&mut a, &BOTH).await;
    assert!(!second.is_given("t").await);
    // Its mark is not committed, and keeps the all-clear from no other table.
    assert!(!second.is_given_next().await);
    let twice = [
        "INSERT INTO t VALUES (20, 0)",
        "DELETE FROM t WHERE id = 20",
    ];
    second.until_inserting(&twice, 3).await;
    run(&mut a, &["COMMIT"]).await;
    second.until_inserting(&twice, 1).await;
}

async fn a_mark_counts_while_an_undo_may_bring_it_back(cluster: &Cluster) {
    let (_, mut second) = two_tables(cluster).await;
    let (guard, mut other) = (
        guard_table(&mut second.conn, "t").await,
        second.another().await,
    );
    second.until("t", true).await;
    let leave = format!("SET @shardwright_gid = {GID}");
    run(&mut other, &[&leave, BOTH[0], BOTH[2], "COMMIT"]).await;
    let unmark = format!("DELETE FROM {guard} WHERE gid = {GID}");
    run(&mut other, &["BEGIN", &unmark]).await;
    assert!(!second.is_given_next().await);
    run(&mut other, &["COMMIT"]).await;
    second.until("t", true).await;
}

async fn nothing_is_changed_beside_a_home_under_the_all_clear(cluster: &Cluster) {
    let (mut a, mut second) = two_tables(cluster).await;
    let (lock, mut holder) = (second.lock("t").await, second.another().await);
    comes_to(&mut holder, &format!("SELECT GET_LOCK('{lock}', 5)"), 1).await;
    run(&mut a, &BOTH[..2]).await;
    assert_eq!(error_of(&mut a, BOTH[2]).await.0, 1213);
    run(&mut holder, &["DO RELEASE_ALL_LOCKS()"]).await;
    run(&mut a, &[&BOTH[..], &["COMMIT"]].concat()).await;
    let values: Vec<i64> = a.query("SELECT v FROM t ORDER BY id").await.unwrap();
    assert_eq!(values, [10, 5]);
}

async fn a_trigger_of_an_earlier_version_keeps_it_away(cluster: &Cluster) {
    let (_, mut second) = two_tables(cluster).await;
    second.until("t", true).await;
    let guard = guard_table(&mut second.conn, "t").await;
    let end = guard.rsplit('_').next().unwrap();
    let head = format!("CREATE OR REPLACE TRIGGER shardwright_undo_insert_{end}");
    let sql = format!("{head} AFTER INSERT ON t FOR EACH ROW BEGIN END");
    run(&mut second.conn, &[&sql]).await;
    assert!(!second.is_given_next().await);
}

async fn a_child_has_no_fences_until_its_parent_is_new(cluster: &Cluster) {
    let [mut a, _] = two_sessions_at(cluster, "compensating").await;
    let mut second = Second::of(cluster, &mut a).await;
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
    second.until_inserting(&[&of_old], 1).await;
    run(&mut a, &[BOTH[0], BOTH[1], &new]).await;
    second.until_inserting(&[&of_old], 3).await;
    // Home's decision waits for this one, so the new parent is committed and in doubt.
    let gid: Option<String> = a.query_first("SELECT @@shardwright_gid").await.unwrap();
    let veto = format!(
        "INSERT INTO shardwright_sys.branch (gid, state) VALUES (X'{}', 'aborted')",
        gid.unwrap()
    );
    let mut home = connect(servers_of(cluster, 2)[0].port).await;
    run(&mut home, &["BEGIN", &veto]).await;
    let (error, ()) = tokio::join!(error_of(&mut a, "COMMIT"), async {
        comes_to(&mut second.conn, "SELECT MAX(id) FROM parent", 7).await;
        let (code, text) = error_of(&mut second.conn, &of_new).await;
        assert!(code == 1205 && text.contains("in doubt"), "{text}");
        run(&mut home, &["COMMIT"]).await;
    });
    assert_eq!(error.0, 1213, "{error:?}");
    second.until_inserting(&[&of_old], 1).await;
}

async fn a_mark_that_is_taken_back_leaves_no_gap_locked(cluster: &Cluster) {
    let (mut a, mut second) = two_tables(cluster).await;
    let guard = guard_table(&mut second.conn, "t").await;
    let mut other = second.another().await;
    second.until("t", true).await;
    let leave = format!("SET @shardwright_gid = {GID}");
    // Back at its very beginning a transaction gives up all locks.
    let before = format!("INSERT INTO {guard} VALUES (x'0001', NULL)");
    let all = [&leave, "BEGIN", &before, "SAVEPOINT s", BOTH[2]];
    run(&mut other, &all).await;
    assert!(!second.is_given_next().await);
    run(&mut other, &["ROLLBACK TO s"]).await;
    let (no_wait, insert) = (
        "SET innodb_lock_wait_timeout = 1",
        "INSERT INTO t VALUES (20, 0)",
    );
    run(&mut a, &[no_wait, BOTH[0], BOTH[1], insert, "COMMIT"]).await;
}

async fn a_server_that_is_read_only_gives_none(cluster: &Cluster) {
    let (_, mut second) = two_tables(cluster).await;
    second.until("t", true).await;
    run(&mut second.conn, &["SET GLOBAL read_only = 1"]).await;
    let rounds = "SELECT CAST(VARIABLE_VALUE AS SIGNED) FROM information_schema.GLOBAL_STATUS \
                  WHERE VARIABLE_NAME = 'COM_COMPOUND_SQL'";
    let before: i64 = second.conn.query_first(rounds).await.unwrap().unwrap();
    let later = format!("SELECT ({rounds}) >= {before} + 2");
    comes_to(&mut second.conn, &later, 1).await;
    assert!(!second.is_given("t").await);
    run(&mut second.conn, &["SET GLOBAL read_only = 0"]).await;
    second.until("t", true).await;
}

#[tokio::test]
async fn the_guard_is_left_out_while_there_are_no_marks() {
    let cluster = Cluster::start("all-clear", 2, &[]);
    writers_leave_no_marks_until_a_transaction_needs_the_guard(&cluster).await;
    a_mark_counts_while_an_undo_may_bring_it_back(&cluster).await;
    nothing_is_changed_beside_a_home_under_the_all_clear(&cluster).await;
    a_trigger_of_an_earlier_version_keeps_it_away(&cluster).await;
    a_child_has_no_fences_until_its_parent_is_new(&cluster).await;
    a_mark_that_is_taken_back_leaves_no_gap_locked(&cluster).await;
    a_server_that_is_read_only_gives_none(&cluster).await;
    cluster.stop();
}
