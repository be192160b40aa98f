//! Cross-shard writes and locking reads never miss a row whose sharding key is concurrently updated: they
//! fail with a retryable error.

use crate::distributed_txn::atomic::fault_injector::{FaultAction, FaultRule};
use crate::distributed_txn::atomic::testbed::{FAST_RECOVERY, Testbed, log_in};
use crate::harness::cluster::{error_of, is_gather_forced};
use crate::harness::signal::signal;
use crate::harness::wait::DEADLINE;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::{Duration, Instant};

const READ_COMMITTED: &str = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
const REPEATABLE_READ: &str = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ";
const UPDATE: &str = "UPDATE p SET v = v + 1 WHERE id = 2";
const READS: [&str; 3] = [
    "SELECT id FROM p WHERE id = 2 FOR UPDATE",
    "SELECT id FROM p WHERE id = 2 ORDER BY v LOCK IN SHARE MODE",
    "SELECT COUNT(*) FROM p WHERE id = 2 FOR UPDATE",
];

async fn bed_with_tables(name: &str, mode: &'static str) -> Testbed {
    let bed = Testbed::new(name, mode).await;
    let columns = "(id INT AUTO_INCREMENT PRIMARY KEY, s INT, v INT)";
    let tables = ["p", "q"].map(|t| format!("CREATE TABLE {t} {columns} SHARD BY HASH (s)"));
    bed.set_up(&tables).await;
    bed.set_up(&[
        "CREATE TABLE log (id INT, v INT PRIMARY KEY) SHARD BY HASH (v)".to_string(),
        format!(
            "INSERT INTO p (s, v) VALUES ({0}, 0), ({0}, 0)",
            bed.keys[0]
        ),
        "UPDATE p SET v = id".to_string(),
    ])
    .await;
    bed
}

/// Returns an UPDATE that moves row 2 to the other shard.
fn move_row(bed: &Testbed) -> String {
    let sum = bed.keys[0] + bed.keys[1];
    format!("UPDATE p SET s = {sum} - s WHERE id = 2")
}

/// Waits until one shard has a statement waiting for a lock and the other is idle.
async fn until_one_shard_blocks(bed: &mut Testbed) {
    let until = Instant::now() + DEADLINE;
    // A gather may read on a connection without a default database.
    let state = "SELECT (SELECT COUNT(*) FROM information_schema.INNODB_LOCK_WAITS), COUNT(*) \
                 FROM information_schema.PROCESSLIST WHERE INFO IS NOT NULL AND ID <> CONNECTION_ID() \
                 AND COALESCE(DB, INFO) LIKE '%bank%'";
    loop {
        // The server refreshes its lock wait list only if it has not been read for 0.1 s.
        tokio::time::sleep(Duration::from_millis(120)).await;
        let mut states: Vec<(u32, u32)> = Vec::new();
        for shard in &mut bed.direct {
            states.extend(shard.query_first::<(u32, u32), _>(state).await.unwrap());
        }
        states.sort_unstable();
        if states == [(0, 0), (1, 1)] {
            return;
        }
        assert!(Instant::now() < until, "{states:?}");
    }
}

/// Runs a statement and returns its error, including one that arrives after rows.
async fn outcome(c: &mut Conn, sql: &str) -> Result<(), (u16, String)> {
    match c.query::<mysql_async::Row, _>(sql).await {
        Ok(_) => Ok(()),
        Err(mysql_async::Error::Server(e)) => Err((e.code, e.message)),
        Err(e) => panic!("{sql}: {e}"),
    }
}

/// Returns the outcome of `sql` when it waits for row 2 while `mover` runs `change` and commits.
async fn race(
    bed: &mut Testbed,
    mover: &mut Conn,
    change: &str,
    c: &mut Conn,
    sql: &str,
) -> Result<(), (u16, String)> {
    run(mover, &["BEGIN", READS[0]]).await;
    let commit = async {
        until_one_shard_blocks(bed).await;
        let changed = outcome(mover, change).await;
        assert!(
            changed.as_ref().err().is_none_or(is_deadlock_with_gather),
            "{change}: {changed:?}"
        );
        run(mover, &["COMMIT"]).await;
        changed
    };
    let statement = async {
        let done = outcome(c, sql).await;
        // Helps to diagnose a statement that did not wait.
        println!("{sql}: {done:?}");
        done
    };
    let (done, changed) = tokio::join!(statement, commit);
    done.and(changed)
}

/// A gather keeps its gap lock on the row's new shard, so the move waits for it. Either may be the victim.
fn is_deadlock_with_gather(error: &(u16, String)) -> bool {
    is_gather_forced() && error.0 == 1213 && error.1.contains("cross-shard deadlock")
}

fn assert_moved(got: Result<(), (u16, String)>, sql: &str) {
    let is_moved =
        |(code, text): &(u16, String)| *code == 1213 && text.contains("bank.p that were moving");
    assert!(got.as_ref().is_err_and(is_moved), "{sql}: {got:?}");
}

async fn session(port: u16) -> Conn {
    let mut c = log_in(port).await.unwrap();
    run(&mut c, &[READ_COMMITTED]).await;
    c
}

async fn values(c: &mut Conn) -> Vec<u32> {
    c.query("SELECT v FROM p ORDER BY id").await.unwrap()
}

/// Creates the undo triggers up front: in `compensating` mode the first write to a table on a shard needs
/// exclusive access.
async fn prepare_undo(bed: &Testbed, c: &mut Conn) {
    for key in &bed.keys {
        let on_coordinator = format!("DELETE FROM moves WHERE k = {key}");
        for table in ["p", "q", "log"] {
            let everywhere = format!("DELETE FROM {table}");
            run(c, &["BEGIN", &on_coordinator, &everywhere, "ROLLBACK"]).await;
        }
    }
}

async fn check_key_updates(name: &str, mode: &'static str) {
    let mut bed = bed_with_tables(name, mode).await;
    // On a busy machine, a late peer reply would roll the move back.
    let patient = format!("{FAST_RECOVERY}[peers]\ncall_timeout_ms = 4000\n");
    let first = bed.proxy_with(&patient);
    let second = bed.proxy_with(&patient);
    let mut mover = session(first.port).await;
    let change = move_row(&bed);
    let writes = [
        UPDATE,
        "UPDATE p SET v = v + 1",
        "DELETE FROM p WHERE id = 2",
        "UPDATE p SET v = v + 1 WHERE id = 2 ORDER BY v LIMIT 5",
        "INSERT INTO log SELECT id, v FROM p WHERE id = 2 FOR UPDATE",
    ];
    for port in [first.port, second.port] {
        let mut c = session(port).await;
        prepare_undo(&bed, &mut c).await;
        for sql in writes.iter().chain(&READS) {
            assert_moved(race(&mut bed, &mut mover, &change, &mut c, sql).await, sql);
        }
        // The whole transaction is rolled back, as error 1213 implies.
        run(&mut c, &["BEGIN", "INSERT INTO log VALUES (1, 1)"]).await;
        assert_moved(
            race(&mut bed, &mut mover, &change, &mut c, UPDATE).await,
            UPDATE,
        );
        run(&mut c, &["COMMIT", REPEATABLE_READ]).await;
        let logged: Vec<u32> = c.query("SELECT id FROM log").await.unwrap();
        assert_eq!((values(&mut c).await, logged), (vec![1, 2], vec![]));
        for sql in READS {
            match race(&mut bed, &mut mover, &change, &mut c, sql).await {
                Err(error) if is_deadlock_with_gather(&error) => {}
                got => assert_moved(got, sql),
            }
        }
    }
    // Moves in other tables and finished moves do not interfere.
    let mut c = session(second.port).await;
    run(
        &mut c,
        &[&format!("INSERT INTO q (s) VALUES ({})", bed.keys[0])],
    )
    .await;
    let other = format!("UPDATE q SET s = {}", bed.keys[1]);
    race(&mut bed, &mut mover, &other, &mut c, UPDATE)
        .await
        .unwrap();
    assert_eq!(values(&mut c).await, [1, 3]);

    // Timeouts grow on a busy machine, and the frozen proxy must stay registered until they expire.
    bed.cluster.set("fence_after_ms", "3600000");
    signal("-STOP", second.pid());
    let (code, text) = error_of(&mut mover, &change).await;
    signal("-CONT", second.pid());
    assert!(code == 1213 && text.contains("proxy p2"), "{text}");
    // The announcement that the stopped proxy missed may arrive during a statement.
    let until = Instant::now() + DEADLINE;
    while let got @ Err(_) = outcome(&mut c, UPDATE).await {
        assert!(Instant::now() < until, "{got:?}");
        assert_moved(got, UPDATE);
    }
    assert_eq!(values(&mut c).await, [1, 4]);
    drop((first, second));
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_statement_misses_a_moving_row_in_xa_mode() {
    check_key_updates("key_moves_xa", "xa").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_statement_misses_a_moving_row_in_compensating_mode() {
    check_key_updates("key_moves_undo", "compensating").await;
}

/// Closes the connections of the cluster's own recovery, which predate the fault-injecting relays.
async fn close_older_connections(bed: &mut Testbed) {
    for shard in &mut bed.direct {
        let others = "SELECT ID FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID()";
        for id in shard.query::<u64, _>(others).await.unwrap() {
            // The connection may already be closed.
            let _ = shard.query_drop(format!("KILL {id}")).await;
        }
    }
}

/// Kills the proxy during COMMIT, leaving a branch prepared until the traps are disarmed.
async fn die_in_commit(bed: &Testbed, c: &mut Conn, proxy: i32) {
    let trap = |action| FaultRule {
        text: "XA COMMIT",
        after: 0,
        action,
    };
    // Also prevent recovery from resolving the branch.
    let lost = std::iter::repeat_n(FaultAction::LoseRequest, 10_000);
    bed.faults.arm(
        [FaultAction::KillBefore(proxy)]
            .into_iter()
            .chain(lost)
            .map(trap),
    );
    assert!(c.query_drop("COMMIT").await.is_err());
}

/// The row is deleted on one shard and only prepared on the other, where an UPDATE would skip it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_update_of_a_crashed_proxy_is_waited_for() {
    let mut bed = bed_with_tables("key_moves_dead", "xa").await;
    close_older_connections(&mut bed).await;
    let dying = bed.proxy();
    let witness = bed.proxy();
    let mut mover = session(dying.port).await;
    let mut c = session(witness.port).await;
    run(&mut c, &[UPDATE]).await;
    let on_coordinator = format!("UPDATE p SET v = v WHERE s = {}", bed.keys[0]);
    run(&mut mover, &["BEGIN", &on_coordinator, &move_row(&bed)]).await;
    die_in_commit(&bed, &mut mover, dying.pid()).await;
    // This proxy's recovery could bypass the traps by using the addresses in its configuration.
    let newcomer = bed.proxy_with("recovery_interval_ms = 60000\n");
    let mut d = session(newcomer.port).await;
    let (known, found) = tokio::join!(outcome(&mut c, UPDATE), outcome(&mut d, UPDATE));
    assert_moved(known, "on a proxy that received the announcement");
    assert_moved(found, "on a proxy that started later");
    bed.faults.disarm();
    bed.settled().await;
    run(&mut c, &[UPDATE]).await;
    run(&mut d, &[UPDATE]).await;
    assert_eq!(values(&mut c).await, [1, 5]);
    drop((dying, witness, newcomer));
    bed.cluster.stop();
}

/// Each statement is the first on its proxy, which does not know about earlier transactions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_do_not_wait_without_a_key_update() {
    let mut bed = bed_with_tables("key_moves_none", "xa").await;
    close_older_connections(&mut bed).await;
    let dying = bed.proxy();
    let second = bed.proxy();
    let mut c = session(dying.port).await;
    let mut d = session(second.port).await;
    signal("-STOP", dying.pid());
    let with_frozen_proxy = outcome(&mut d, UPDATE).await;
    signal("-CONT", dying.pid());

    let inserts = [0, 1].map(|n| format!("INSERT INTO moves VALUES ({}, 1)", bed.keys[n]));
    run(&mut c, &["BEGIN", &inserts[0], &inserts[1]]).await;
    die_in_commit(&bed, &mut c, dying.pid()).await;
    let third = bed.proxy_with("recovery_interval_ms = 60000\n");
    let with_prepared_branch = outcome(&mut session(third.port).await, UPDATE).await;
    bed.faults.disarm();
    bed.settled().await;

    let fourth = bed.proxy();
    let mut e = session(fourth.port).await;
    signal("-KILL", bed.servers[1].pid);
    let (code, text) = error_of(&mut e, UPDATE).await;
    bed.start_dead_servers().await;
    let without_shard = text.contains("that were moving").then_some((code, text));
    assert_eq!(
        (with_frozen_proxy, with_prepared_branch, without_shard),
        (Ok(()), Ok(()), None)
    );
    drop((dying, second, third, fourth));
    bed.cluster.stop();
}
