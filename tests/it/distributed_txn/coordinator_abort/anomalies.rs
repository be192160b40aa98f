//! Verifies where the modes differ in the anomaly table of docs/guides/transactions.md. Between a
//! participant's commit and the coordinator's, mode `compensating` blocks writers on the participant, but not
//! readers.

use super::{MODES, abort_commit, cluster, direct, two_sessions};
use crate::distributed_txn::undo::fixture::delete_lock_records;
use crate::harness::cluster::error_of;
use crate::harness::wait::DEADLINE;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::time::{Duration, Instant};

async fn values(c: &mut Conn) -> Vec<i64> {
    c.query("SELECT v FROM t ORDER BY id").await.unwrap()
}

/// Updates both rows and leaves the transaction open.
async fn change(c: &mut Conn, to: &str) {
    let [first, second] = [1, 2].map(|id| format!("UPDATE t SET v = {to} WHERE id = {id}"));
    run(c, &["BEGIN", &first, &second]).await;
}

#[tokio::test]
async fn aborted_reads_occur_only_without_xa_and_intermediate_reads_never() {
    for mode in MODES {
        let [mut a, mut b] = two_sessions(mode).await;
        run(&mut b, &["SET innodb_lock_wait_timeout = 0"]).await;
        change(&mut a, "4").await;
        run(&mut a, &["UPDATE t SET v = 5"]).await;
        let mut seen = Vec::new();
        let (error, _) = abort_commit(&mut a, async {
            for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
                run(
                    &mut b,
                    &[&format!("SET TRANSACTION ISOLATION LEVEL {level}"), "BEGIN"],
                )
                .await;
                let read = b
                    .query_first::<i64, _>("SELECT v FROM t WHERE id = 2")
                    .await;
                // A locking read fails with 1205.
                seen.push(read.ok().flatten());
                run(&mut b, &["ROLLBACK"]).await;
            }
        })
        .await;
        assert_eq!(error.0, 1213, "{mode}: {error:?}");
        match mode {
            "xa" => assert_eq!(seen, [Some(0), Some(0), None]),
            _ => assert_eq!(seen, [Some(5); 3]),
        }
        assert_eq!(values(&mut b).await, [0, 0], "{mode}");
    }
}

#[tokio::test]
async fn a_prepared_branch_allows_no_dirty_write() {
    let [mut a, mut b] = two_sessions("xa").await;
    run(&mut b, &["SET innodb_lock_wait_timeout = 0"]).await;
    change(&mut a, "5").await;
    let write = async {
        assert_eq!(
            error_of(&mut b, "UPDATE t SET v = 7 WHERE id = 2").await.0,
            1205
        );
    };
    assert_eq!(abort_commit(&mut a, write).await.0.0, 1213);
    assert_eq!(values(&mut b).await, [0, 0]);
}

/// Runs a write with the global row locks removed.
async fn dirty_write(c: &mut Conn, sql: &str) {
    delete_lock_records(&mut direct(c, 1).await).await;
    run(c, &[sql]).await;
}

#[tokio::test]
async fn updates_are_lost_without_global_row_locks() {
    for (aborted, other, left) in [
        // The result is as if the aborted transaction had never run.
        ("v + 5", "v + 2", 2),
        // Lost updates: the delta is subtracted from an assigned value, and assigning the same value goes
        // undetected.
        ("v + 5", "7", 2),
        ("5", "5", 0),
    ] {
        let [mut a, mut b] = two_sessions("compensating").await;
        change(&mut a, aborted).await;
        let write = format!("UPDATE t SET v = {other} WHERE id = 2");
        let (error, _) = abort_commit(&mut a, dirty_write(&mut b, &write)).await;
        assert_eq!(error.0, 1213, "{error:?}");
        assert_eq!(values(&mut b).await, [0, left], "{aborted}, then {other}");
    }
}

/// Waits until the proxy's counters satisfy `is_wanted`, which gets the number of blocked branches and the
/// age in ms of the oldest other in-doubt branch.
async fn wait_for_counters(is_wanted: impl Fn(u64, u64) -> bool) {
    let until = Instant::now() + DEADLINE;
    loop {
        let counters = crate::operation::shardctl::json(&cluster(), &["proxy", "counters"]);
        let number = |name: &str| counters["proxies"][0][name].as_u64().unwrap();
        if is_wanted(number("blocked"), number("prepared_oldest_ms")) {
            return;
        }
        assert!(Instant::now() < until, "{counters}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn conflicting_dirty_write_requires_manual_resolution() {
    let [mut a, mut b] = two_sessions("compensating").await;
    change(&mut a, "5").await;
    let write = dirty_write(&mut b, "UPDATE t SET v = v + 2 WHERE id = 2");
    let ((code, text), gid) = abort_commit(&mut a, write).await;
    assert!(
        code == 1180 && text.contains("has since changed column v"),
        "{text}"
    );
    assert_eq!(values(&mut b).await, [0, 7]);
    // No consistent snapshot exists while the shards disagree.
    assert_eq!(
        error_of(&mut b, "START TRANSACTION WITH CONSISTENT SNAPSHOT")
            .await
            .0,
        1205
    );
    // However long it waits, a blocked branch is not counted as waiting for an unreachable coordinator.
    wait_for_counters(|blocked, _| blocked == 1).await;
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    wait_for_counters(|blocked, oldest_ms| blocked == 1 && oldest_ms == 0).await;
    run(&mut b, &[&format!("RESOLVE TRANSACTION '{gid}' UNDO")]).await;
    assert_eq!(values(&mut b).await, [0, 0]);
    wait_for_counters(|blocked, _| blocked == 0).await;
}
