//! Snapshots across shards, transaction characteristics, and the separation of sessions.

use crate::distributed_txn::coordinator_abort::{MODES, two_sessions_at};
use crate::harness::cluster::{Cluster, connect, connect_as, database, error_of, shared};
use crate::harness::module_cluster::ModuleCluster;
use crate::harness::wait::{DEADLINE, eventually, within_deadline};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use wire::caps::{SERVER_STATUS_IN_TRANS, SERVER_STATUS_IN_TRANS_READONLY};

const ON: &str = "SET shardwright_consistent_read = ON";
const READ_COMMITTED: &str = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";

/// A separate cluster, because neither shared one is meant for both modes.
static CLUSTER: ModuleCluster = ModuleCluster::new(|| Cluster::start("isolation", 2, &[]));

async fn two_sessions(mode: &str) -> [Conn; 2] {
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

async fn sum(c: &mut Conn) -> u32 {
    c.query_first("SELECT SUM(v) FROM t")
        .await
        .unwrap()
        .unwrap()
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

/// A refused write leaves nothing to decide, and the decision could not be written either.
#[tokio::test]
async fn transaction_of_a_read_only_session_commits_after_refused_writes() {
    for mode in MODES {
        let [mut a, _] = two_sessions(mode).await;
        run(&mut a, &["SET SESSION TRANSACTION READ ONLY", "BEGIN"]).await;
        assert_eq!(error_of(&mut a, "UPDATE t SET v = 1").await.0, 1792);
        run(&mut a, &["COMMIT"]).await;
    }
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
    let on = [ON];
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
    let rounds = crate::harness::tier::by_tier(40, 200);
    for settings in [
        &[ON, READ_COMMITTED][..],
        &["SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE"],
    ] {
        assert_eq!(
            during_transfers(settings, rounds, in_one).await,
            vec![2000; rounds],
            "{settings:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consistent_read_is_atomic_in_transactions_that_hold_locks() {
    let first_statements = [
        "DO 1",
        "SELECT id FROM bank WHERE id = 21 FOR UPDATE",
        "INSERT INTO bank VALUES (21, 0)",
    ];
    let in_transaction = async |reader: &mut Conn, round: usize| loop {
        let first = first_statements[round % first_statements.len()];
        run(reader, &["BEGIN", first]).await;
        let balances: Vec<i64> = match reader.query("SELECT balance FROM bank").await {
            // On a busy machine, the hold can expire.
            Err(error) if error.to_string().contains("snapshot_hold_ms") => {
                run(reader, &["ROLLBACK"]).await;
                continue;
            }
            result => result.unwrap(),
        };
        let status = reader.last_ok_packet().unwrap().status_flags().bits();
        assert_ne!(status & SERVER_STATUS_IN_TRANS, 0, "{first}");
        assert_eq!(balances.len() == 21, first.starts_with("INSERT"), "{first}");
        run(reader, &["ROLLBACK"]).await;
        break balances.iter().sum();
    };
    let rounds = crate::harness::tier::by_tier(30, 200);
    for settings in [&[ON][..], &[ON, READ_COMMITTED]] {
        let totals = within_deadline(
            "the reader",
            during_transfers(settings, rounds, in_transaction),
        );
        assert_eq!(totals.await, vec![2000; rounds], "{settings:?}");
    }
}

/// A query that outlasts `snapshot_hold_ms` can succeed only if commits are not held for it.
#[tokio::test]
async fn a_slow_consistent_read_holds_no_commits_or_fails() {
    let [mut a, mut b] = two_sessions("xa").await;
    let report = "SELECT v, SLEEP(0.6) FROM t";
    run(
        &mut a,
        &[
            "CREATE TABLE log (id INT PRIMARY KEY)",
            ON,
            report,
            "BEGIN",
            report,
            "COMMIT",
        ],
    )
    .await;
    run(
        &mut a,
        &[
            READ_COMMITTED,
            "BEGIN",
            "INSERT INTO log VALUES (1)",
            report,
            "UPDATE t SET v = 1",
        ],
    )
    .await;
    let (code, text) = match a.query::<(u32, u32), _>(report).await {
        Err(mysql_async::Error::Server(error)) => (error.code, error.message),
        other => panic!("{other:?}"),
    };
    assert!(code == 1205 && text.contains("took longer"), "{text}");
    run(&mut a, &["COMMIT"]).await;
    assert_eq!(sum(&mut b).await, 2);
    assert_eq!(b.query_first("SELECT id FROM log").await.unwrap(), Some(1));
}

#[tokio::test]
async fn consistent_read_can_be_a_users_default() {
    let cluster = CLUSTER.get();
    let mut root = connect(cluster.port).await;
    run(&mut root, &["CREATE USER auditor IDENTIFIED BY 'pw'"]).await;
    let mut auditor = connect_as(cluster.port, "auditor", "pw").await;
    let value = async |c: &mut Conn| -> String {
        c.query_first("SELECT @@shardwright_consistent_read")
            .await
            .unwrap()
            .unwrap()
    };
    cluster.set("consistent_read_users", "nobody, auditor");
    eventually("the default applies", async || {
        value(&mut auditor).await == "ON"
    })
    .await;
    assert_eq!(value(&mut root).await, "AUTO");
    for (set, shown) in [("OFF", "OFF"), ("DEFAULT", "ON")] {
        run(
            &mut auditor,
            &[&format!("SET shardwright_consistent_read = {set}")],
        )
        .await;
        assert_eq!(value(&mut auditor).await, shown);
    }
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

/// A server keeps the characteristics of a deadlock victim for the connection's next transaction.
#[tokio::test]
async fn characteristics_of_a_deadlock_victim_reach_no_other_session() {
    let (mut victim, db) = database().await;
    let mut winner = connect(shared().shard_port).await;
    let share = |id| format!("SELECT v FROM s WHERE id = {id} LOCK IN SHARE MODE");
    let update = |id| format!("UPDATE {db}.s SET v = v + 1 WHERE id = {id}");
    let setup = [
        "CREATE TABLE s (id INT PRIMARY KEY, v INT) SHARD BY SINGLE ON s1",
        "INSERT INTO s VALUES (1, 0), (2, 0)",
        "START TRANSACTION READ ONLY",
        &share(1),
    ];
    run(&mut victim, &setup).await;
    run(&mut winner, &["BEGIN", &update(2)]).await;
    let (lost, won) = tokio::join!(victim.query_drop(share(2)), winner.query_drop(update(1)));
    won.unwrap();
    assert!(lost.unwrap_err().to_string().contains("1213"));
    run(&mut winner, &["COMMIT"]).await;
    // One of these shares the victim's worker, and so its pool.
    for _ in 0..8 {
        run(
            &mut connect(shared().port).await,
            &[&format!("USE {db}"), &update(1)],
        )
        .await;
    }
}

/// The statement acquires every shard for writing, but fails before it has sent anything to them.
#[tokio::test]
async fn unused_coordinator_does_not_commit_with_the_settings_of_another_session() {
    let (mut c, db) = database().await;
    let copy = "INSERT INTO t SELECT id, v FROM s AS t ON DUPLICATE KEY UPDATE v = t.missing";
    let setup = [
        "CREATE TABLE s (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
    ];
    run(&mut c, &setup).await;
    let use_database = format!("USE {db}");
    for _ in 0..4 {
        // Together, they leave read-only connections in the pools of all workers.
        let mut readers = Vec::new();
        for _ in 0..8 {
            let mut reader = connect(shared().port).await;
            let read_only = "SET SESSION TRANSACTION READ ONLY";
            let read = [&use_database, read_only, "BEGIN", "SELECT * FROM t"];
            run(&mut reader, &read).await;
            readers.push(reader);
        }
        for reader in &mut readers {
            run(reader, &["COMMIT"]).await;
        }
        for _ in 0..3 {
            let (code, why) = error_of(&mut c, copy).await;
            assert_eq!(code, 1054, "{why}");
        }
    }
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
