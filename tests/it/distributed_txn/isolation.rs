//! The anomalies that each isolation level prevents across shards, as listed in docs/guides/transactions.md.
//! Possible anomalies are demonstrated too, so that the table there stays accurate. Differences between
//! transaction modes during COMMIT are tested in `distributed_txn/coordinator_abort/anomalies.rs`.

use crate::distributed_txn::coordinator_abort::{MODES, two_sessions_at};
use crate::harness::cluster::{Cluster, connect, database, error_of, shared};
use crate::harness::module_cluster::ModuleCluster;
use crate::harness::wait::{DEADLINE, eventually};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use wire::caps::{SERVER_STATUS_IN_TRANS, SERVER_STATUS_IN_TRANS_READONLY};

const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];

/// Opens two sessions on a separate cluster, because neither shared one is meant for both modes.
async fn two_sessions(mode: &str) -> [Conn; 2] {
    static CLUSTER: ModuleCluster = ModuleCluster::new(|| Cluster::start("isolation", 2, &[]));
    two_sessions_at(&CLUSTER.get(), mode).await
}

/// Pairs every item of `all` with every transaction mode.
fn in_each_mode<T: Copy>(all: &[T]) -> Vec<(&'static str, T)> {
    let of_mode = |mode| all.iter().map(move |one| (mode, *one));
    MODES.into_iter().flat_map(of_mode).collect()
}

async fn run(c: &mut Conn, list: &[&str]) {
    for sql in list {
        let done = tokio::time::timeout(DEADLINE, c.query_drop(*sql)).await;
        let done = done.unwrap_or_else(|_| panic!("{sql} hangs"));
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

async fn begin(c: &mut Conn, level: &str) {
    let level = format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}");
    run(c, &[&level, "BEGIN"]).await;
}

async fn value(c: &mut Conn, id: u32) -> u32 {
    let sql = format!("SELECT v FROM t WHERE id = {id}");
    c.query_first(sql).await.unwrap().unwrap()
}

async fn sum(c: &mut Conn) -> u32 {
    c.query_first("SELECT SUM(v) FROM t")
        .await
        .unwrap()
        .unwrap()
}

#[tokio::test]
async fn no_dirty_reads_or_dirty_writes() {
    for (mode, level) in in_each_mode(&LEVELS[..2]) {
        let [mut a, mut b] = two_sessions(mode).await;
        run(&mut a, &["BEGIN", "UPDATE t SET v = 1"]).await;
        begin(&mut b, level).await;
        assert_eq!(
            sum(&mut b).await,
            0,
            "{level}: aborted or intermediate read"
        );
        run(&mut b, &["SET innodb_lock_wait_timeout = 0"]).await;
        for sql in ["UPDATE t SET v = 2", "UPDATE t SET v = 2 WHERE id = 2"] {
            assert_eq!(error_of(&mut b, sql).await.0, 1205, "{level}: dirty write");
        }
        run(&mut a, &["ROLLBACK"]).await;
        assert_eq!(sum(&mut b).await, 0);
    }
}

#[tokio::test]
async fn repeatable_read_prevents_fuzzy_reads_and_phantoms() {
    for (mode, (level, after)) in in_each_mode(&[("READ COMMITTED", 12), ("REPEATABLE READ", 0)]) {
        let [mut a, mut b] = two_sessions(mode).await;
        begin(&mut a, level).await;
        assert_eq!(sum(&mut a).await, 0);
        // Change a row and insert a row on each shard.
        let changes = [
            "UPDATE t SET v = 1",
            "INSERT INTO t VALUES (10, 5), (20, 5)",
        ];
        run(&mut b, &changes).await;
        assert_eq!(sum(&mut a).await, after, "{level}");
        run(&mut a, &["COMMIT"]).await;
        assert_eq!(sum(&mut a).await, 12);
    }
}

#[tokio::test]
async fn preventing_cross_shard_read_skew_needs_a_snapshot_or_serializable() {
    for mode in MODES {
        read_skew(mode).await;
    }
}

async fn read_skew(mode: &str) {
    // A transaction takes its snapshot of each shard when it first reads there.
    for (level, skewed) in [("READ COMMITTED", true), ("REPEATABLE READ", true)] {
        let [mut a, mut b] = two_sessions(mode).await;
        begin(&mut a, level).await;
        assert_eq!(value(&mut a, 1).await, 0);
        run(&mut b, &["UPDATE t SET v = 1"]).await;
        assert_eq!(value(&mut a, 2).await == 1, skewed, "{level}");
    }
    let [mut a, mut b] = two_sessions(mode).await;
    run(&mut a, &["START TRANSACTION WITH CONSISTENT SNAPSHOT"]).await;
    run(&mut b, &["UPDATE t SET v = 1"]).await;
    assert_eq!((value(&mut a, 1).await, value(&mut a, 2).await), (0, 0));
    run(&mut a, &["COMMIT"]).await;
    begin(&mut a, "SERIALIZABLE").await;
    assert_eq!(value(&mut a, 1).await, 1);
    run(&mut b, &["SET innodb_lock_wait_timeout = 0"]).await;
    assert_eq!(error_of(&mut b, "UPDATE t SET v = 2").await.0, 1205);
    assert_eq!(value(&mut a, 2).await, 1);
}

/// Both sessions read both rows, then each runs its write. Returns the number of deadlock victims and the
/// final values.
async fn both_write(mode: &str, level: &str, writes: [&str; 2]) -> (usize, [u32; 2]) {
    let [mut a, mut b] = two_sessions(mode).await;
    for c in [&mut a, &mut b] {
        begin(c, level).await;
        assert_eq!(value(c, 1).await + value(c, 2).await, 0);
    }
    let write = async |c: &mut Conn, sql: &str| {
        let done = c.query_drop(sql).await;
        let victims = match &done {
            Err(mysql_async::Error::Server(e)) if e.code == 1213 => 1,
            Err(e) => panic!("{sql}: {e}"),
            Ok(()) => 0,
        };
        run(c, &["COMMIT"]).await;
        victims
    };
    let both = async { tokio::join!(write(&mut a, writes[0]), write(&mut b, writes[1])) };
    let victims = tokio::time::timeout(DEADLINE, both).await.unwrap();
    (
        victims.0 + victims.1,
        [value(&mut a, 1).await, value(&mut a, 2).await],
    )
}

#[tokio::test]
async fn only_serializable_prevents_write_skew_and_lost_updates() {
    // Each session writes a different shard's row after reading that both are 0.
    let skew = [
        "UPDATE t SET v = 1 WHERE id = 1",
        "UPDATE t SET v = 1 WHERE id = 2",
    ];
    // Both sessions write a value computed from the row that they read.
    let lost = [
        "UPDATE t SET v = 0 + 1 WHERE id = 1",
        "UPDATE t SET v = 0 + 2 WHERE id = 1",
    ];
    for (mode, level) in in_each_mode(&LEVELS) {
        let happens = level != "SERIALIZABLE";
        let (victims, values) = both_write(mode, level, skew).await;
        assert_eq!(
            (victims, values == [1, 1]),
            (usize::from(!happens), happens),
            "{level}"
        );
        let (victims, values) = both_write(mode, level, lost).await;
        assert_eq!(victims, usize::from(!happens), "{level}: {values:?}");
    }
}

#[tokio::test]
async fn a_read_only_transaction_writes_nowhere_and_ddl_commits_everywhere() {
    let [mut a, mut b] = two_sessions("auto").await;
    run(&mut a, &["SET TRANSACTION READ ONLY", "BEGIN"]).await;
    assert_eq!(sum(&mut a).await, 0);
    let writes = [
        "UPDATE t SET v = 1",
        "UPDATE t SET v = 1 WHERE id = 2",
        "INSERT INTO t VALUES (10, 1), (20, 1)",
        "DELETE FROM t",
        "SELECT v FROM t WHERE id = 1 FOR UPDATE",
    ];
    for sql in writes {
        assert_eq!(error_of(&mut a, sql).await.0, 1792, "{sql}");
    }
    run(&mut a, &["COMMIT", "BEGIN", writes[0]]).await;
    assert_eq!(sum(&mut b).await, 0);
    run(
        &mut a,
        &["CREATE TABLE other (id INT PRIMARY KEY)", "ROLLBACK"],
    )
    .await;
    assert_eq!(
        sum(&mut b).await,
        2,
        "DDL commits implicitly, as on a single server"
    );
}

/// Sums accounts on two shards during concurrent transfers, in transactions started by `begin`. Returns one
/// total per round.
async fn totals(begin: &str, settings: &[&str], rounds: usize) -> Vec<i64> {
    let one_by_one = async |reader: &mut Conn, _| {
        run(reader, &[begin]).await;
        let mut total = 0;
        for id in 1..=20 {
            let sql = format!("SELECT balance FROM bank WHERE id = {id}");
            total += reader.query_first::<i64, _>(sql).await.unwrap().unwrap();
        }
        run(reader, &["COMMIT"]).await;
        total
    };
    during_transfers(settings, rounds, one_by_one).await
}

/// Calls `total` once per round while other sessions transfer money, and returns the results.
async fn during_transfers(
    settings: &[&str],
    rounds: usize,
    total: impl AsyncFn(&mut Conn, usize) -> i64,
) -> Vec<i64> {
    let (mut reader, db) = database().await;
    let sharded = "CREATE TABLE bank (id INT PRIMARY KEY, balance BIGINT) SHARD BY HASH (id)";
    let rows: Vec<_> = (1..=20).map(|id| format!("({id}, 100)")).collect();
    let fill = format!("INSERT INTO bank VALUES {}", rows.join(", "));
    run(&mut reader, &[sharded, &fill]).await;
    run(&mut reader, settings).await;
    let stop = Arc::new(AtomicBool::new(false));
    let done = Arc::new(AtomicUsize::new(0));
    let transfers = (0..4).map(|n| {
        let stop = stop.clone();
        let done = done.clone();
        let db = db.clone();
        tokio::spawn(async move {
            let mut c = connect(shared().port).await;
            c.query_drop(format!("USE {db}")).await.unwrap();
            let mut from = n;
            while !stop.load(Ordering::Relaxed) {
                from = (from * 7 + 3) % 20;
                let to = (from + 1 + n) % 20;
                // Lock in id order to avoid deadlocks.
                let a = from.min(to) + 1;
                let b = from.max(to) + 1;
                let first = format!("UPDATE bank SET balance = balance - 5 WHERE id = {a}");
                let second = format!("UPDATE bank SET balance = balance + 5 WHERE id = {b}");
                run(&mut c, &["BEGIN", &first, &second, "COMMIT"]).await;
                done.fetch_add(1, Ordering::Relaxed);
            }
        })
    });
    let transfers: Vec<_> = transfers.collect();
    let mut seen = Vec::new();
    for round in 0..rounds {
        // Reads that outrun the transfers would prove nothing.
        let keep_up = async || done.load(Ordering::Relaxed) > round.min(60);
        eventually("the transfers keep up", keep_up).await;
        seen.push(total(&mut reader, round).await);
    }
    stop.store(true, Ordering::Relaxed);
    for transfer in transfers {
        transfer.await.unwrap();
    }
    seen
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consistent_snapshot_spans_all_shards() {
    let snapshot = "START TRANSACTION WITH CONSISTENT SNAPSHOT";
    let rounds = crate::harness::tier::by_tier(20, 60);
    assert_eq!(totals(snapshot, &[], rounds).await, vec![2000; rounds]);
    let on = ["SET shardwright_consistent_read = ON"];
    assert_eq!(totals("BEGIN", &on, rounds).await, vec![2000; rounds]);
    // With autocommit off, the first statement begins the transaction.
    let without = [on[0], "SET autocommit = 0"];
    assert_eq!(totals("DO 1", &without, rounds).await, vec![2000; rounds]);
    // Without a consistent snapshot the anomaly must appear, or the test proves nothing.
    if totals("BEGIN", &[], 20).await == [2000; 20] {
        assert_ne!(totals("BEGIN", &[], 60).await, [2000; 60]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consistent_read_under_autocommit_spans_all_shards() {
    // Scatter, merge, partial aggregation and gather.
    let reads = [
        "SELECT balance FROM bank",
        "SELECT SUM(balance) FROM bank",
        "SELECT COALESCE(SUM(balance), 0) FROM bank",
        "SELECT SUM(balance) OVER () FROM bank LIMIT 1",
    ];
    let in_one = async |reader: &mut Conn, round: usize| {
        let parts: Vec<i64> = reader.query(reads[round % reads.len()]).await.unwrap();
        let status = reader.last_ok_packet().unwrap().status_flags().bits();
        let of_transaction = SERVER_STATUS_IN_TRANS | SERVER_STATUS_IN_TRANS_READONLY;
        assert_eq!(status & of_transaction, 0, "round {round}");
        parts.iter().sum()
    };
    let settings = [
        "SET shardwright_consistent_read = ON",
        "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    ];
    let rounds = crate::harness::tier::by_tier(80, 200);
    assert_eq!(
        during_transfers(&settings, rounds, in_one).await,
        vec![2000; rounds]
    );
}

/// SET TRANSACTION applies to the session's next transaction, on whichever connection that runs.
#[tokio::test]
async fn set_transaction_affects_only_its_session() {
    let (mut c, db) = database().await;
    run(
        &mut c,
        &[
            "CREATE TABLE s (id INT PRIMARY KEY, v INT)",
            "INSERT INTO s VALUES (1, 0)",
        ],
    )
    .await;
    let enter = format!("USE {db}");
    let mut others = Vec::new();
    for _ in 0..8 {
        let mut other = connect(shared().port).await;
        run(&mut other, &[&enter, "SELECT 1"]).await;
        others.push(other);
    }
    for ahead in ["SELECT 1", "SELECT * FROM s", "DO 1"] {
        run(&mut c, &["SET TRANSACTION READ ONLY", ahead]).await;
        for other in &mut others {
            run(other, &["UPDATE s SET v = v + 1"]).await;
        }
        // A statement that reads no table does not consume the setting.
        let write = "UPDATE s SET v = v + 1";
        if ahead.contains("FROM") {
            run(&mut c, &[write]).await
        } else {
            assert_eq!(error_of(&mut c, write).await.0, 1792, "{ahead}")
        }
    }
}

/// COMMIT, ROLLBACK and implicit commits reset SET TRANSACTION, even if no transaction is open.
#[tokio::test]
async fn commit_and_rollback_reset_set_transaction() {
    let (mut c, _) = database().await;
    run(&mut c, &["CREATE TABLE s (id INT PRIMARY KEY)"]).await;
    for (n, end) in ["COMMIT", "ROLLBACK", "CREATE TABLE other (id INT)"]
        .iter()
        .enumerate()
    {
        let insert = format!("INSERT INTO s VALUES ({n})");
        run(&mut c, &["SET TRANSACTION READ ONLY", end, &insert]).await;
    }
    run(&mut c, &["SET TRANSACTION READ ONLY", "BEGIN"]).await;
    assert_eq!(error_of(&mut c, "INSERT INTO s VALUES (9)").await.0, 1792);
}

/// A variable without a default is also reset before another session gets the connection.
#[tokio::test]
async fn rand_seeds_do_not_leak_between_sessions() {
    let (mut c, _db) = database().await;
    run(
        &mut c,
        &["SET rand_seed1 = 5, rand_seed2 = 9", "SELECT RAND()"],
    )
    .await;
    for _ in 0..8 {
        let mut other = connect(shared().port).await;
        run(&mut other, &["SELECT RAND(), SLEEP(0)"]).await;
    }
    run(&mut c, &["SET rand_seed1 = 7", "SELECT RAND()"]).await;
    assert_eq!(error_of(&mut c, "SET completion_type = 1").await.0, 1235);
    assert_eq!(
        error_of(&mut c, "SET completion_type = 'RELEASE'").await.0,
        1235
    );
    run(
        &mut c,
        &["SET completion_type = 0", "SET completion_type = DEFAULT"],
    )
    .await;
}

/// State that a statement leaves on a server connection does not leak to other sessions.
#[tokio::test]
async fn connection_state_does_not_leak_between_sessions() {
    let (mut c, db) = database().await;
    run(
        &mut c,
        &[
            "CREATE TABLE s (id INT PRIMARY KEY, v INT)",
            "INSERT INTO s VALUES (1, 0)",
            "CREATE PROCEDURE p() SET TRANSACTION READ ONLY",
        ],
    )
    .await;
    let mut others = Vec::new();
    for _ in 0..8 {
        let mut other = connect(shared().port).await;
        run(&mut other, &[&format!("USE {db}"), "SELECT 1"]).await;
        others.push(other);
    }
    for call in [
        "CALL p()",
        "BEGIN NOT ATOMIC SET TRANSACTION READ ONLY; END",
    ] {
        run(&mut c, &[call]).await;
        for other in &mut others {
            run(other, &["UPDATE s SET v = v + 1"]).await;
        }
    }
    for sql in [
        "SET profiling = 1, sql_notes = 0",
        "SET optimizer_trace = 'enabled=on'",
        "SELECT LASTVAL(q)",
        "SELECT PREVIOUS VALUE FOR q",
        "CREATE VIEW w AS SELECT LAST_INSERT_ID()",
        "CREATE VIEW w AS SELECT GET_LOCK('a', 0)",
    ] {
        assert_eq!(error_of(&mut c, sql).await.0, 1235, "{sql}");
    }
}

#[tokio::test]
async fn show_warnings_preserves_found_rows() {
    let (mut c, _db) = database().await;
    run(
        &mut c,
        &[
            "CREATE TABLE s (id INT PRIMARY KEY)",
            "INSERT INTO s VALUES (1), (2), (3)",
            "SELECT SQL_CALC_FOUND_ROWS id FROM s ORDER BY id LIMIT 1",
            "SHOW WARNINGS",
        ],
    )
    .await;
    let found: Option<u32> = c.query_first("SELECT FOUND_ROWS()").await.unwrap();
    assert_eq!(found, Some(3));
}

#[tokio::test]
async fn snapshot_works_under_restrictive_session_limits() {
    for (mode, limit) in in_each_mode(&["SET max_join_size = 1", "SET sql_select_limit = 0"]) {
        let [mut a, mut b] = two_sessions(mode).await;
        let snapshot = "START TRANSACTION WITH CONSISTENT SNAPSHOT";
        run(&mut a, &[limit, snapshot]).await;
        run(&mut b, &["UPDATE t SET v = 1"]).await;
        for id in [1, 2] {
            let read = a.query_first(format!("SELECT v FROM t WHERE id = {id} LIMIT 1"));
            assert_eq!(read.await.unwrap(), Some(0), "{mode}, {limit}");
        }
    }
}
