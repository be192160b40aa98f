//! Each cause is named only with its evidence.

use super::*;
use crate::evidence::{MissingIndex, ObservedWait};
use crate::slow_statement::ShardTime;

/// A scatter read of one second, with these response times in milliseconds, sampled while executing.
fn scatter(times_ms: [u64; 2]) -> SlowStatement {
    let time = |(n, ms): (usize, &u64)| ShardTime {
        shard: format!("s{n}"),
        waited_us: ms * 1_000,
        ..Default::default()
    };
    SlowStatement {
        total_us: 1_000_000,
        shards: vec!["s0".to_string(), "s1".to_string()],
        waits: times_ms.iter().enumerate().map(time).collect(),
        plan: vec![("kind".to_string(), "scatter".to_string())],
        evidence: Some(Evidence {
            executing_us: 1_000_000,
            execution: Some(Default::default()),
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn cause(mut s: SlowStatement, change: impl FnOnce(&mut SlowStatement)) -> Option<SlowCause> {
    change(&mut s);
    diagnose(&s).map(|d| d.cause)
}

fn with_scan(s: &mut SlowStatement) {
    let execution = s.evidence.as_mut().unwrap().execution.as_mut().unwrap();
    execution.unused_key = Some(Default::default());
    execution.missing_indexes.push(MissingIndex {
        rows: 10_000,
        ..Default::default()
    });
}

#[test]
fn a_shard_is_blamed_only_for_the_same_work_without_locks() {
    let even = scatter([1_000, 990]);
    let uneven = scatter([1_000, 3]);
    assert_eq!(cause(even, |_| ()), None);
    assert_eq!(cause(uneven.clone(), |_| ()), Some(SlowCause::SlowShard));
    assert_eq!(cause(uneven.clone(), |s| s.evidence = None), None);
    let unsampled_read = |s: &mut SlowStatement| {
        s.evidence = None;
        s.plan.push(("access".into(), "read".into()));
    };
    assert_eq!(
        cause(uneven.clone(), unsampled_read),
        Some(SlowCause::SlowShard)
    );
    assert_eq!(cause(uneven, |s| s.plan[0].1 = "gather".into()), None);
}

#[test]
fn the_cause_is_where_the_time_went() {
    let mut s = scatter([1_000, 3]);
    with_scan(&mut s);
    assert_eq!(cause(s.clone(), |_| ()), Some(SlowCause::MissingIndex));
    let waits = |lock_us| {
        move |s: &mut SlowStatement| {
            let e = s.evidence.as_mut().unwrap();
            e.lock_us = lock_us;
            e.executing_us = 1_000_000 - lock_us;
            e.wait = Some(ObservedWait::default());
        }
    };
    assert_eq!(cause(s.clone(), waits(900_000)), Some(SlowCause::LockWait));
    assert_eq!(
        cause(s.clone(), waits(100_000)),
        Some(SlowCause::MissingIndex)
    );
    let queued = |s: &mut SlowStatement| (s.wait_us, s.pool_wait_us) = (800_000, 800_000);
    assert_eq!(cause(s.clone(), queued), Some(SlowCause::PoolExhaustion));
    // A slow login, a failover or a slow client is none of the causes.
    assert_eq!(cause(s.clone(), |s| s.wait_us = 800_000), None);
    assert_eq!(cause(s, |s| s.client_us = 800_000), None);
}

#[test]
fn an_index_does_not_help_a_statement_that_returns_most_rows() {
    let mut s = scatter([1_000, 990]);
    with_scan(&mut s);
    s.rows_sent = 18_000;
    s.bytes = 50 << 20;
    assert_eq!(cause(s.clone(), |_| ()), Some(SlowCause::LargeTransfer));
    // This size does not explain a minute.
    let slower = |s: &mut SlowStatement| (s.total_us, s.evidence) = (60_000_000, None);
    assert_eq!(cause(s.clone(), slower), None);
    s.merge_us = 40_000_000;
    assert_eq!(cause(s, slower), Some(SlowCause::LargeTransfer));
}
