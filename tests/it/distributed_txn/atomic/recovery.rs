//! An interrupted COMMIT is completed: before the response if its proxy survives, otherwise by another proxy.
//! The time this takes is printed (`--nocapture`) but not asserted.

use super::commit_faults::transaction;
use super::testbed::{in_doubt_branches, log_in};
use super::{FaultAction, FaultRule, RECOVERY_TIMEOUT, Testbed, rounds};
use crate::operation::admin_api::get;
use mysql_async::prelude::Queryable;
use std::time::{Duration, Instant};

/// Kills a proxy during COMMIT and returns the time until no branch is in doubt.
async fn kill_and_wait(bed: &mut Testbed, text: &'static str) -> Duration {
    let victim = bed.proxy_with("");
    let mut c = log_in(victim.port).await.unwrap();
    // The first transaction creates the triggers. No number is a multiple of 3, so the first shard is the
    // coordinator.
    bed.tx += 3;
    transaction(&mut c, &bed.keys, bed.tx + 1).await.unwrap();
    let after = 0;
    let action = FaultAction::KillAfter(victim.pid());
    bed.faults.arm([FaultRule {
        text,
        after,
        action,
    }]);
    assert!(transaction(&mut c, &bed.keys, bed.tx + 2).await.is_err());
    let died = Instant::now();
    while !in_doubt_branches(&mut bed.direct[1], "TRUE")
        .await
        .is_empty()
    {
        assert!(
            died.elapsed() < RECOVERY_TIMEOUT,
            "a branch is still in doubt"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let took = died.elapsed();
    for applied in bed.settled().await {
        assert_eq!(
            applied.contains(&(bed.tx + 2)),
            text == "'committed'",
            "{text}"
        );
    }
    took
}

/// Only the quickstart's proxy, which has the default settings, is left to recover.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn time_to_resolve_branches_of_a_killed_proxy() {
    let mut bed = Testbed::new("resolution", "xa").await;
    for mode in ["xa", "compensating"] {
        bed.mode = mode;
        let mut times = Vec::new();
        for round in 0..rounds().max(2) {
            // Vary the timing, so that kills are not synchronized with the recovery scans, which run once a
            // second.
            tokio::time::sleep(Duration::from_millis(u64::from(round) * 381 % 1_000)).await;
            let text = bed.steps()[round as usize % 2];
            times.push(kill_and_wait(&mut bed, text).await);
        }
        times.sort();
        let n = times.len();
        let shortest = times[0];
        let median = times[n / 2];
        let longest = times[n - 1];
        let p99 = times[(n * 99).div_ceil(100) - 1];
        println!(
            "{mode}: {n} kills, resolved after {shortest:.2?} to {longest:.2?}, median {median:.2?}, \
             p99 {p99:.2?}"
        );
    }
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_commit_is_visible_even_if_xa_commit_was_lost() {
    let mut bed = Testbed::new("late", "xa").await;
    let proxy = bed.proxy_with("");
    let mut c = log_in(proxy.port).await.unwrap();
    for tx in [1, 2, 4] {
        let rule = |action| FaultRule {
            text: "XA COMMIT",
            after: 0,
            action,
        };
        // Delay the retry that commits the branch.
        let slow = FaultAction::Cut(Duration::from_millis(200));
        bed.faults.arm([rule(FaultAction::LoseRequest), rule(slow)]);
        transaction(&mut c, &bed.keys, tx).await.unwrap();
        let sql = format!("SELECT COUNT(*) FROM bank.moves WHERE tx = {tx}");
        assert_eq!(bed.direct[1].query_first(sql).await.unwrap(), Some(1));
        assert!(bed.faults.fired(RECOVERY_TIMEOUT).await);
    }
    drop((c, proxy));
    bed.cluster.stop();
}

/// With such a long recovery delay, a proxy resolves a branch only because it knows that the branch's proxy
/// is dead.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn branches_of_a_dead_proxy_are_resolved_without_delay() {
    let mut bed = Testbed::new("orphans", "xa").await;
    let survivor = bed.proxy_with("recovery_interval_ms = 20\nrecovery_delay_ms = 3600000\n");
    for round in 0.. {
        // The quickstart's proxy, which scans once a second, may have been faster.
        assert!(round < 8, "the proxy waits for the recovery delay");
        let text = bed.steps()[round % 2];
        kill_and_wait(&mut bed, text).await;
        if !get(survivor.admin, "/metrics").contains("recovered_branches_total 0") {
            break;
        }
    }
    drop(survivor);
    bed.cluster.stop();
}
