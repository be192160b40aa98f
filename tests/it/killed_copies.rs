//! Statements that copy rows or resolve subqueries in a transaction, and what ends them: the statement is
//! undone, and the transaction stays on all shards or on none.

use crate::cluster::{Cluster, connect, error_of};
use crate::configured::servers_of;
use crate::gather::{WAITING, number_when};
use crate::objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const ROW_WAITS: &str = "SELECT CAST(VARIABLE_VALUE AS UNSIGNED) FROM information_schema.GLOBAL_STATUS \
                         WHERE VARIABLE_NAME = 'INNODB_ROW_LOCK_CURRENT_WAITS'";
/// What each transaction has done before, on both shards.
const EARLIER: &str = "UPDATE u SET v = v + 1";
const JOIN: &str = "SELECT COUNT(*) FROM t a JOIN t b ON b.id = a.v";

struct Bed {
    cluster: Cluster,
    c: Conn,
    other: Conn,
    /// Holds locks on the second shard.
    holder: Conn,
    /// Sees who waits there.
    shard: Conn,
    commits: u32,
}

impl Bed {
    async fn new(name: &str) -> Bed {
        let cluster = Cluster::start(name, 2, &[]);
        let (mut c, other) = (connect(cluster.port).await, connect(cluster.port).await);
        let made = [
            "CREATE DATABASE d",
            "USE d",
            "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
            "CREATE TABLE u (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
            "INSERT INTO t SELECT seq, seq FROM seq_1_to_20",
            "INSERT INTO u SELECT seq, 0 FROM seq_1_to_20",
        ];
        run(&mut c, &made).await;
        let port = servers_of(&cluster, 2)[1].port;
        let (holder, shard) = (connect(port).await, connect(port).await);
        Bed {
            cluster,
            c,
            other,
            holder,
            shard,
            commits: 0,
        }
    }

    /// The error of a statement that gets KILL QUERY once `waits` finds it.
    async fn killed(&mut self, sql: &str, waits: &str) -> (u16, String) {
        let kill = format!("KILL QUERY {}", self.c.id());
        let kill = async {
            number_when(&mut self.shard, waits, |n| n > 0).await;
            self.other.query_drop(kill).await.unwrap();
        };
        let error = tokio::join!(error_of(&mut self.c, sql), kill).0;
        number_when(&mut self.shard, waits, |n| n == 0).await;
        error
    }

    /// Commits; all that was done before the statement is there, and nothing of it.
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
    let mut bed = Bed::new("killed-copies").await;
    let table = (&["LOCK TABLES d.t WRITE"][..], WAITING);
    let rows = (&["BEGIN", "SELECT * FROM d.t FOR UPDATE"][..], ROW_WAITS);
    // Rows are written on the first shard by the time that the second one waits.
    let gap = ["BEGIN", "SELECT * FROM d.t WHERE id > 100 FOR UPDATE"];
    let gap = (&gap[..], ROW_WAITS);
    for mode in ["xa", "compensating"] {
        let mode = format!("SET shardwright_transaction_mode = {mode}");
        run(&mut bed.c, &[&mode, "UPDATE t SET v = v"]).await;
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
            run(&mut bed.c, &["BEGIN", EARLIER]).await;
            run(&mut bed.holder, holds).await;
            let (code, text) = bed.killed(sql, waits).await;
            assert_eq!(code, 1317, "{mode}; {sql}: {text}");
            bed.commit(sql).await;
        }
    }
    // So does the session's limit of time.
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
            &mut bed.c,
            &["BEGIN", EARLIER, "SET max_statement_time = 0.3"],
        )
        .await;
        run(&mut bed.holder, holds).await;
        let (code, text) = error_of(&mut bed.c, sql).await;
        assert_eq!(code, 1969, "{sql}: {text}");
        run(&mut bed.c, &["SET max_statement_time = 0"]).await;
        bed.commit(sql).await;
    }
    a_refused_kill_costs_no_connection(&mut bed).await;
    a_kill_behind_the_changes_is_too_late(&mut bed).await;
    bed.cluster.stop();
}

/// MariaDB lets no account end a trigger that runs as another.
async fn a_refused_kill_costs_no_connection(bed: &mut Bed) {
    const AT_GATE: &str =
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE = 'User lock'";
    const KILLS: &str = "SELECT CAST(VARIABLE_VALUE AS UNSIGNED) FROM information_schema.GLOBAL_STATUS \
                         WHERE VARIABLE_NAME = 'COM_KILL'";
    let trigger = "CREATE TRIGGER d.gate BEFORE INSERT ON d.t FOR EACH ROW \
                   DO GET_LOCK('gate', 60), RELEASE_LOCK('gate')";
    run(&mut bed.holder, &[trigger, "DO GET_LOCK('gate', 60)"]).await;
    let mode = "SET shardwright_transaction_mode = xa";
    run(&mut bed.c, &[mode, "BEGIN", EARLIER]).await;
    let sql = "INSERT INTO t SELECT id + 100, v FROM u";
    let kill = format!("KILL QUERY {}", bed.c.id());
    let kill = async {
        number_when(&mut bed.shard, AT_GATE, |n| n > 0).await;
        let before = number_when(&mut bed.shard, KILLS, |_| true).await;
        bed.other.query_drop(kill).await.unwrap();
        number_when(&mut bed.shard, KILLS, |n| n > before).await;
        run(&mut bed.holder, &["DO RELEASE_LOCK('gate')"]).await;
    };
    let (code, text) = tokio::join!(error_of(&mut bed.c, sql), kill).0;
    assert_eq!(code, 1317, "{text}");
    bed.commit(sql).await;
}

/// The rows of RETURNING are computed once more when the shards have the change.
async fn a_kill_behind_the_changes_is_too_late(bed: &mut Bed) {
    let sql = "DELETE FROM t ORDER BY v LIMIT 10 RETURNING SLEEP(0.2)";
    let kill = format!("KILL QUERY {}", bed.c.id());
    let kill = async {
        number_when(&mut bed.other, "SELECT COUNT(*) FROM d.t", |n| n == 10).await;
        bed.other.query_drop(kill).await.unwrap();
    };
    let returned: Vec<u32> = tokio::join!(bed.c.query(sql), kill).0.unwrap();
    assert_eq!(returned, [0; 10]);
}

#[tokio::test]
async fn errors_say_what_became_of_a_statement_in_a_trigger_or_behind_its_changes() {
    let mut bed = Bed::new("killed-late").await;
    let made = [
        "CREATE TABLE one (id INT PRIMARY KEY, v INT)",
        "INSERT INTO one SELECT seq, 0 FROM seq_1_to_1000",
        "CREATE TRIGGER slow BEFORE UPDATE ON one FOR EACH ROW DO SLEEP(0.03)",
        "BEGIN",
        "INSERT INTO one VALUES (0, 0)",
    ];
    run(&mut bed.c, &made).await;
    let mut first = connect(servers_of(&bed.cluster, 2)[0].port).await;
    std::mem::swap(&mut bed.shard, &mut first);
    // A server refuses the KILL while the trigger runs, which is half of the time.
    let in_trigger =
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO = 'DO SLEEP(0.03)'";
    for _ in 0..5 {
        let error = bed.killed("UPDATE one SET v = 1 + SLEEP(0.03)", in_trigger);
        assert_eq!(error.await.0, 1317);
    }
    run(&mut bed.c, &["COMMIT"]).await;
    let left = bed.c.query_first("SELECT COUNT(*), SUM(v) FROM one").await;
    assert_eq!(left.unwrap(), Some((1001, 0)));

    let lose_the_copies = async {
        number_when(&mut bed.other, "SELECT COUNT(*) FROM d.t", |n| n == 10).await;
        let sleeps = "SELECT ID FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'";
        loop {
            for shard in [&mut bed.shard, &mut first] {
                if let Some(id) = shard.query_first::<u64, _>(sleeps).await.unwrap() {
                    return run(shard, &[&format!("KILL {id}")]).await;
                }
            }
        }
    };
    let sql = "DELETE FROM t ORDER BY v LIMIT 10 RETURNING SLEEP(0.3)";
    let (code, text) = tokio::join!(error_of(&mut bed.c, sql), lose_the_copies).0;
    assert!(code == 1180 && text.contains("were changed"), "{text}");
    bed.cluster.stop();
}

#[tokio::test]
async fn a_change_of_a_table_waits_for_a_statement_through_its_view() {
    let mut bed = Bed::new("view-in-use").await;
    run(&mut bed.c, &["CREATE VIEW w AS SELECT id, v FROM t"]).await;
    run(&mut bed.other, &["SET lock_wait_timeout = 1"]).await;
    run(&mut bed.holder, &["BEGIN", "SELECT * FROM d.t FOR UPDATE"]).await;
    let used = format!("session {} of proxy", bed.c.id());
    let alter = async {
        number_when(&mut bed.shard, ROW_WAITS, |n| n > 0).await;
        let error = error_of(&mut bed.other, "ALTER TABLE d.t ADD x INT").await;
        run(&mut bed.holder, &["ROLLBACK"]).await;
        error
    };
    let (code, text) = tokio::join!(run(&mut bed.c, &["UPDATE w SET v = 0"]), alter).1;
    assert!(code == 1205 && text.contains(&used), "{text}");
    bed.cluster.stop();
}

/// Under SERIALIZABLE a plain read locks, and a server can choose it to end a deadlock.
#[tokio::test]
async fn a_deadlock_in_a_read_on_copies_ends_the_transaction_on_all_shards() {
    let mut bed = Bed::new("deadlocked-copies").await;
    let level = "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE";
    run(&mut bed.c, &[level]).await;
    for sql in [JOIN, "SELECT COALESCE(SUM(v), 0) FROM t"] {
        run(&mut bed.c, &["BEGIN", EARLIER]).await;
        // The one that has changed more goes on.
        let more = "INSERT INTO d.t SELECT seq, 0 FROM d.seq_1000_to_1500";
        run(&mut bed.holder, &["BEGIN", more]).await;
        let closes_circle = async {
            number_when(&mut bed.shard, ROW_WAITS, |n| n > 0).await;
            run(&mut bed.holder, &["UPDATE d.u SET v = 7", "ROLLBACK"]).await;
        };
        let (code, text) = tokio::join!(error_of(&mut bed.c, sql), closes_circle).0;
        assert_eq!(code, 1213, "{sql}: {text}");
        run(&mut bed.c, &["COMMIT"]).await;
        bed.check(sql).await;
    }
    bed.cluster.stop();
}
