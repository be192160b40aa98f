//! Interrupting gathers, staged writes and subqueries in a transaction: the statement is rolled back, and the
//! transaction survives on all shards or on none.

use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::configured::servers_of;
use crate::query::gather::{WAITING, poll_number};
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const ROW_WAITS: &str = "SELECT CAST(VARIABLE_VALUE AS UNSIGNED) FROM information_schema.GLOBAL_STATUS \
                         WHERE VARIABLE_NAME = 'INNODB_ROW_LOCK_CURRENT_WAITS'";
/// A write to both shards that each transaction runs first.
const EARLIER: &str = "UPDATE u SET v = v + 1";
const JOIN: &str = "SELECT COUNT(*) FROM t a JOIN t b ON b.id = a.v";

struct Fixture {
    cluster: Cluster,
    c: Conn,
    other: Conn,
    /// Holds locks on the second shard.
    holder: Conn,
    /// Observes lock waits on the second shard.
    shard: Conn,
    commits: u32,
}

impl Fixture {
    async fn new(name: &str) -> Fixture {
        let cluster = Cluster::start(name, 2, &[]);
        let mut c = connect(cluster.port).await;
        let other = connect(cluster.port).await;
        let setup = [
            "CREATE DATABASE d",
            "USE d",
            "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
            "CREATE TABLE u (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
            "INSERT INTO t SELECT seq, seq FROM seq_1_to_20",
            "INSERT INTO u SELECT seq, 0 FROM seq_1_to_20",
        ];
        run(&mut c, &setup).await;
        let port = servers_of(&cluster, 2)[1].port;
        let holder = connect(port).await;
        let shard = connect(port).await;
        Fixture {
            cluster,
            c,
            other,
            holder,
            shard,
            commits: 0,
        }
    }

    /// Runs `sql`, sends KILL QUERY once the `waits` query counts it, and returns the error.
    async fn run_and_kill(&mut self, sql: &str, waits: &str) -> (u16, String) {
        let kill = format!("KILL QUERY {}", self.c.id());
        let kill = async {
            poll_number(&mut self.shard, waits, |n| n > 0).await;
            self.other.query_drop(kill).await.unwrap();
        };
        let error = tokio::join!(error_of(&mut self.c, sql), kill).0;
        poll_number(&mut self.shard, waits, |n| n == 0).await;
        error
    }

    /// Commits, and checks that the earlier write is applied and the interrupted statement is not.
    async fn commit(&mut self, sql: &str) {
        run(&mut self.holder, &["ROLLBACK", "UNLOCK TABLES"]).await;
        run(&mut self.c, &[JOIN, "COMMIT"]).await;
        self.commits += 1;
        self.check(sql).await;
    }

    async fn check(&mut self, sql: &str) {
        for (table, v) in [("t", 210), ("u", 20 * self.commits)] {
            let sums = format!("SELECT SUM(id), SUM(v) FROM d.{table}");
            let sums = self.other.query_first(sums).await.unwrap();
            assert_eq!(sums, Some((210, v)), "{table} after {sql}");
        }
    }
}

#[tokio::test]
async fn kill_query_ends_the_statement_and_keeps_the_transaction() {
    let mut env = Fixture::new("killed-copies").await;
    let table = (&["LOCK TABLES d.t WRITE"][..], WAITING);
    let rows = (&["BEGIN", "SELECT * FROM d.t FOR UPDATE"][..], ROW_WAITS);
    // The first shard has already written its rows when the second one blocks.
    let gap = ["BEGIN", "SELECT * FROM d.t WHERE id > 100 FOR UPDATE"];
    let gap = (&gap[..], ROW_WAITS);
    for mode in ["xa", "compensating"] {
        let mode = format!("SET shardwright_transaction_mode = {mode}");
        run(&mut env.c, &[&mode, "UPDATE t SET v = v"]).await;
        for ((holds, waits), sql) in [
            (table, JOIN),
            (table, "SELECT COALESCE(SUM(v), 0) FROM t"),
            (table, "SELECT id FROM t WHERE v > (SELECT MIN(v) FROM t)"),
            (table, "INSERT INTO u SELECT id + 100, v FROM t"),
            (
                rows,
                "SELECT a.id FROM t a JOIN t b ON b.id = a.v FOR UPDATE",
            ),
            (rows, "UPDATE t SET v = 0 ORDER BY v LIMIT 15"),
            (rows, "DELETE t FROM t JOIN u ON u.id = t.v"),
            (gap, "INSERT INTO t SELECT id + 100, v FROM u"),
            (
                gap,
                "UPDATE t SET id = id + 100 WHERE id IN (1, 2, 3, 4, 5, 6)",
            ),
        ] {
            run(&mut env.c, &["BEGIN", EARLIER]).await;
            run(&mut env.holder, holds).await;
            let (code, text) = env.run_and_kill(sql, waits).await;
            assert_eq!(code, 1317, "{mode}; {sql}: {text}");
            env.commit(sql).await;
        }
    }
    // max_statement_time has the same effect.
    for (holds, sql) in [
        (table.0, JOIN),
        (table.0, "SELECT id / (SELECT SUM(v) FROM t) FROM u"),
        // A merged read locks its first rows.
        (
            rows.0,
            "SELECT id, RAND() FROM t ORDER BY id LIMIT 5 FOR UPDATE",
        ),
    ] {
        run(
            &mut env.c,
            &["BEGIN", EARLIER, "SET max_statement_time = 0.3"],
        )
        .await;
        run(&mut env.holder, holds).await;
        let (code, text) = error_of(&mut env.c, sql).await;
        assert_eq!(code, 1969, "{sql}: {text}");
        run(&mut env.c, &["SET max_statement_time = 0"]).await;
        env.commit(sql).await;
    }
    check_refused_kill_keeps_connection(&mut env).await;
    check_late_kill_is_ignored(&mut env).await;
    env.cluster.stop();
}

/// MariaDB does not let an account kill a trigger that runs as another account.
async fn check_refused_kill_keeps_connection(env: &mut Fixture) {
    const AT_GATE: &str =
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE = 'User lock'";
    const KILLS: &str = "SELECT CAST(VARIABLE_VALUE AS UNSIGNED) FROM information_schema.GLOBAL_STATUS \
                         WHERE VARIABLE_NAME = 'COM_KILL'";
    let trigger = "CREATE TRIGGER d.gate BEFORE INSERT ON d.t FOR EACH ROW \
                   DO GET_LOCK('gate', 60), RELEASE_LOCK('gate')";
    run(&mut env.holder, &[trigger, "DO GET_LOCK('gate', 60)"]).await;
    let mode = "SET shardwright_transaction_mode = xa";
    run(&mut env.c, &[mode, "BEGIN", EARLIER]).await;
    let sql = "INSERT INTO t SELECT id + 100, v FROM u";
    let kill = format!("KILL QUERY {}", env.c.id());
    let kill = async {
        poll_number(&mut env.shard, AT_GATE, |n| n > 0).await;
        let before = poll_number(&mut env.shard, KILLS, |_| true).await;
        env.other.query_drop(kill).await.unwrap();
        poll_number(&mut env.shard, KILLS, |n| n > before).await;
        run(&mut env.holder, &["DO RELEASE_LOCK('gate')"]).await;
    };
    let (code, text) = tokio::join!(error_of(&mut env.c, sql), kill).0;
    assert_eq!(code, 1317, "{text}");
    env.commit(sql).await;
}

/// RETURNING is evaluated again after the shards have applied the change.
async fn check_late_kill_is_ignored(env: &mut Fixture) {
    let sql = "DELETE FROM t ORDER BY v LIMIT 10 RETURNING SLEEP(0.2)";
    let kill = format!("KILL QUERY {}", env.c.id());
    let kill = async {
        poll_number(&mut env.other, "SELECT COUNT(*) FROM d.t", |n| n == 10).await;
        env.other.query_drop(kill).await.unwrap();
    };
    let returned: Vec<u32> = tokio::join!(env.c.query(sql), kill).0.unwrap();
    assert_eq!(returned, [0; 10]);
}

#[tokio::test]
async fn errors_report_the_outcome_in_a_trigger_or_after_the_write() {
    let mut env = Fixture::new("killed-late").await;
    let setup = [
        "CREATE TABLE one (id INT PRIMARY KEY, v INT)",
        "INSERT INTO one SELECT seq, 0 FROM seq_1_to_1000",
        "CREATE TRIGGER slow BEFORE UPDATE ON one FOR EACH ROW DO SLEEP(0.03)",
        "BEGIN",
        "INSERT INTO one VALUES (0, 0)",
    ];
    run(&mut env.c, &setup).await;
    let mut first = connect(servers_of(&env.cluster, 2)[0].port).await;
    std::mem::swap(&mut env.shard, &mut first);
    // The server refuses KILL while the trigger runs, which is half of the time.
    let in_trigger =
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO = 'DO SLEEP(0.03)'";
    for _ in 0..5 {
        let error = env.run_and_kill("UPDATE one SET v = 1 + SLEEP(0.03)", in_trigger);
        assert_eq!(error.await.0, 1317);
    }
    run(&mut env.c, &["COMMIT"]).await;
    let left = env.c.query_first("SELECT COUNT(*), SUM(v) FROM one").await;
    assert_eq!(left.unwrap(), Some((1001, 0)));

    let kill_gather = async {
        poll_number(&mut env.other, "SELECT COUNT(*) FROM d.t", |n| n == 10).await;
        let sleeps = "SELECT ID FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'";
        loop {
            for shard in [&mut env.shard, &mut first] {
                if let Some(id) = shard.query_first::<u64, _>(sleeps).await.unwrap() {
                    return run(shard, &[&format!("KILL {id}")]).await;
                }
            }
        }
    };
    let sql = "DELETE FROM t ORDER BY v LIMIT 10 RETURNING SLEEP(0.3)";
    let (code, text) = tokio::join!(error_of(&mut env.c, sql), kill_gather).0;
    assert!(code == 1180 && text.contains("were changed"), "{text}");
    env.cluster.stop();
}

#[tokio::test]
async fn ddl_waits_for_a_statement_that_uses_the_table_through_a_view() {
    let mut env = Fixture::new("view-in-use").await;
    run(&mut env.c, &["CREATE VIEW w AS SELECT id, v FROM t"]).await;
    run(&mut env.other, &["SET lock_wait_timeout = 1"]).await;
    run(&mut env.holder, &["BEGIN", "SELECT * FROM d.t FOR UPDATE"]).await;
    let used = format!("session {} on proxy", env.c.id());
    let alter = async {
        poll_number(&mut env.shard, ROW_WAITS, |n| n > 0).await;
        let error = error_of(&mut env.other, "ALTER TABLE d.t ADD x INT").await;
        run(&mut env.holder, &["ROLLBACK"]).await;
        error
    };
    let (code, text) = tokio::join!(run(&mut env.c, &["UPDATE w SET v = 0"]), alter).1;
    assert!(code == 1205 && text.contains(&used), "{text}");
    env.cluster.stop();
}

/// Under SERIALIZABLE a plain read takes locks, so a server can choose it as a deadlock victim.
#[tokio::test]
async fn deadlock_in_a_gather_rolls_back_the_transaction_on_all_shards() {
    let mut env = Fixture::new("deadlocked-copies").await;
    let level = "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE";
    run(&mut env.c, &[level]).await;
    for sql in [JOIN, "SELECT COALESCE(SUM(v), 0) FROM t"] {
        run(&mut env.c, &["BEGIN", EARLIER]).await;
        // The transaction that has changed more rows survives.
        let more = "INSERT INTO d.t SELECT seq, 0 FROM d.seq_1000_to_1500";
        run(&mut env.holder, &["BEGIN", more]).await;
        let close_cycle = async {
            poll_number(&mut env.shard, ROW_WAITS, |n| n > 0).await;
            run(&mut env.holder, &["UPDATE d.u SET v = 7", "ROLLBACK"]).await;
        };
        let (code, text) = tokio::join!(error_of(&mut env.c, sql), close_cycle).0;
        assert_eq!(code, 1213, "{sql}: {text}");
        run(&mut env.c, &["COMMIT"]).await;
        env.check(sql).await;
    }
    env.cluster.stop();
}
