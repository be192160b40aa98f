//! A COMMIT that is interrupted is completed: before its answer where the proxy lives, by another proxy
//! where it does not. How long that takes is printed (`--nocapture`), not judged.

use super::bed::{log_in, waiting};
use super::losses::transaction;
use super::{Act, Bed, SETTLED, Trap, rounds};
use crate::admin::get;
use mysql_async::prelude::Queryable;
use std::time::{Duration, Instant};

/// Time from the death of a proxy in the middle of COMMIT until no branch waits any more.
async fn kill_and_wait(bed: &mut Bed, text: &'static str) -> Duration {
    let dies = bed.proxy_with("");
    let mut c = log_in(dies.port).await.unwrap();
    // The first one makes the triggers. No number is a multiple of 3: the first shard is home.
    bed.tx += 3;
    transaction(&mut c, &bed.keys, bed.tx + 1).await.unwrap();
    let (after, act) = (0, Act::KillAfter(dies.pid()));
    bed.traps.arm([Trap { text, after, act }]);
    assert!(transaction(&mut c, &bed.keys, bed.tx + 2).await.is_err());
    let died = Instant::now();
    while !waiting(&mut bed.behind[1], "TRUE").await.is_empty() {
        assert!(died.elapsed() < SETTLED, "a branch still waits");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let took = died.elapsed();
    for there in bed.settled().await {
        assert_eq!(
            there.contains(&(bed.tx + 2)),
            text == "'committed'",
            "{text}"
        );
    }
    took
}

/// The quickstart's own proxy, which has the default settings, is the only one that is left.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn time_to_resolve_what_a_killed_proxy_left() {
    let mut bed = Bed::new("resolution", "xa").await;
    for mode in ["xa", "compensating"] {
        bed.mode = mode;
        let mut times = Vec::new();
        for round in 0..rounds().max(2) {
            // Kills must not keep step with the searches, which come once a second.
            tokio::time::sleep(Duration::from_millis(u64::from(round) * 381 % 1_000)).await;
            let text = bed.steps()[round as usize % 2];
            times.push(kill_and_wait(&mut bed, text).await);
        }
        times.sort();
        let (n, shortest) = (times.len(), times[0]);
        let (median, longest) = (times[n / 2], times[n - 1]);
        let p99 = times[(n * 99).div_ceil(100) - 1];
        println!(
            "{mode}: {n} kills, resolved after {shortest:.2?} to {longest:.2?}, median {median:.2?}, \
             p99 {p99:.2?}"
        );
    }
    bed.cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_got_ok_reads_the_transaction_on_a_shard_whose_commit_was_lost() {
    let mut bed = Bed::new("late", "xa").await;
    let proxy = bed.proxy_with("");
    let mut c = log_in(proxy.port).await.unwrap();
    for tx in [1, 2, 4] {
        let trap = |act| Trap {
            text: "XA COMMIT",
            after: 0,
            act,
        };
        // Whoever commits it instead needs a moment.
        let slow = Act::Cut(Duration::from_millis(200));
        bed.traps.arm([trap(Act::LoseRequest), trap(slow)]);
        transaction(&mut c, &bed.keys, tx).await.unwrap();
        let sql = format!("SELECT COUNT(*) FROM bank.moves WHERE tx = {tx}");
        assert_eq!(bed.behind[1].query_first(sql).await.unwrap(), Some(1));
        assert!(bed.traps.sprung(SETTLED).await);
    }
    drop((c, proxy));
    bed.cluster.stop();
}

/// With so much patience, a proxy ends a branch only because it knows that the branch's own is dead.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_dead_proxy_left_is_ended_without_patience() {
    let mut bed = Bed::new("orphans", "xa").await;
    let patient = bed.proxy_with("recovery_interval_ms = 20\nrecovery_patience_ms = 3600000\n");
    for round in 0.. {
        // The quickstart's own proxy, which looks once a second, may have been faster.
        assert!(round < 8, "it waits for its patience to end");
        let text = bed.steps()[round % 2];
        kill_and_wait(&mut bed, text).await;
        if !get(patient.admin, "/metrics").contains("recovered_branches 0") {
            break;
        }
    }
    drop(patient);
    bed.cluster.stop();
}
