//! Ids that statements specify: raising the sequence above them, and making sure that nobody generates them.

use super::driver::{IdError, Sequences};
use super::sequence::{IdRequest, Requester};
use catalog::TableId;
use catalog::sequence::{LeasedIds, SequenceClaim};
use futures_util::future::join_all;
use peers::call::ids::{ExcludeIds, IdExclusion};
use peers::{CallRefused, PeerError};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;
use supervisor::Backoff;
use tokio::time::{sleep, timeout};

/// How long a statement waits for the confirmation of its explicit ids.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// First and longest delay before asking again whether a statement has ended.
const POLL_MIN: Duration = Duration::from_millis(2);
const POLL_MAX: Duration = Duration::from_millis(100);
/// Delay before asking the metadata service again whether an unreachable proxy was fenced.
const FENCE_POLL: Duration = Duration::from_secs(1);
/// Maximum number of ranges in one call. More are sent as one range that covers them all.
const RANGES_MAX: usize = 10_000;

/// Converts ids to ascending, disjoint ranges. `u64::MAX` is never generated.
fn ranges_of(ids: &[u64]) -> Vec<Range<u64>> {
    let sorted = Vec::from_iter(BTreeSet::from_iter(ids.iter().copied()));
    let covering = |ids: &[u64]| Some(*ids.first()?..ids.last()?.saturating_add(1));
    let runs = sorted.chunk_by(|a, b| a + 1 == *b);
    let ranges: Vec<_> = runs.filter_map(covering).collect();
    if ranges.len() > RANGES_MAX {
        return covering(&sorted).into_iter().collect();
    }
    ranges
}

impl Sequences {
    /// Records an explicit id, so that all proxies generate greater ones, as a single server does.
    pub(crate) async fn observe(&self, table: TableId, given: u64) -> Result<(), IdError> {
        let ids = given..given.saturating_add(1);
        self.raise(table, ids.end).await?;
        let is_known = self.with(table, |s| {
            s.exclude(std::slice::from_ref(&ids), None);
            s.is_ordered() || s.position() >= ids.end
        });
        if is_known == Some(false) {
            Box::pin(self.announce(table, ids)).await;
        }
        Ok(())
    }

    /// Makes all proxies discard their ids below `next`, including reserved ones.
    pub(crate) async fn discard_below(&self, table: TableId, next: u64) -> Result<(), IdError> {
        self.raise(table, next).await?;
        self.announce(table, 0..next).await;
        Ok(())
    }

    /// Serves [`ExcludeIds`]. The statement of session `except` does not count as using the ids.
    pub(crate) fn exclude(&self, call: &ExcludeIds, except: Option<u64>) -> Option<IdExclusion> {
        let excluded = self.with(call.table, |s| s.exclude(&call.ids, except));
        excluded.unwrap_or(Some(IdExclusion::default()))
    }

    /// Raises the sequence at its holder, or this proxy's own block, to `at_least`.
    async fn raise(&self, table: TableId, at_least: u64) -> Result<(), IdError> {
        if self.with(table, |s| s.position() >= at_least) == Some(true) {
            return Ok(());
        }
        let request = IdRequest {
            by: Requester::Explicit,
            count: 0,
            at_least,
        };
        let raised = self.request(table, request).await;
        raised.map(drop).map_err(|why| IdError::of(why, u64::MAX))
    }

    /// Excludes ids on the proxies that respond.
    async fn announce(&self, table: TableId, ids: Range<u64>) {
        let end = ids.end;
        let ids = vec![ids];
        let call = ExcludeIds { table, ids };
        self.exclude(&call, None);
        let proxies = self.with(table, |s| s.leased().proxies.clone());
        self.exclude_on(proxies.iter().flatten(), &call).await;
        self.with(table, |s| s.raise_position(end));
    }

    /// Calls the other proxies among `proxies` at once, and returns each one's reply or why there is none.
    async fn exclude_on(
        &self,
        proxies: impl Iterator<Item = &u64>,
        call: &ExcludeIds,
    ) -> Vec<(u64, Result<IdExclusion, String>)> {
        let me = self.peers().me().registered().incarnation;
        let others = proxies.copied().filter(|proxy| *proxy != me);
        let calls = others.map(|proxy| async move { (proxy, self.exclude_at(proxy, call).await) });
        join_all(calls).await
    }

    async fn exclude_at(&self, proxy: u64, call: &ExcludeIds) -> Result<IdExclusion, String> {
        let outcome = self.peers().call(proxy, call.clone()).await;
        let outcome = outcome.ok_or("a proxy that may generate it is not in the proxy list")?;
        let name = outcome.proxy.name;
        match outcome.result {
            Ok(Some(exclusion)) => Ok(exclusion),
            Ok(None) => Err(format!("proxy {name} is shutting down")),
            // This asks again, without a change in the metadata service.
            Err(PeerError::Refused(CallRefused::Busy { .. })) => Ok(IdExclusion {
                in_use: true,
                joins: 0,
            }),
            Err(why) => Err(format!("proxy {name}, which may generate it, {why}")),
        }
    }

    /// See [`SessionIds::reserve`](super::SessionIds::reserve).
    pub(super) async fn reserve(
        &self,
        table: TableId,
        ids: &[u64],
        own: u64,
    ) -> Result<(), String> {
        let ids = ranges_of(ids);
        let Some(end) = ids.last().map(|last| last.end) else {
            return Ok(());
        };
        let call = ExcludeIds { table, ids };
        self.raise(table, end).await.map_err(|e| e.to_string())?;
        let mut why = "a proxy or the metadata service did not respond".to_string();
        let confirmed = timeout(CONFIRM_TIMEOUT, self.confirm(&call, end, own, &mut why)).await;
        confirmed.unwrap_or(Err(why))
    }

    /// Asks every proxy that may have the ids, which are below `end`, until all have confirmed. Records in
    /// `why` what it is waiting for.
    async fn confirm(
        &self,
        call: &ExcludeIds,
        end: u64,
        own: u64,
        why: &mut String,
    ) -> Result<(), String> {
        let leased = self.with(call.table, |s| s.leased().clone());
        let mut leased = leased.unwrap_or_default();
        let mut is_stale = leased.next < end;
        let mut confirmed = BTreeSet::new();
        let mut backoff = Backoff::doubling(POLL_MIN, POLL_MAX);
        let mut fence_poll = Duration::ZERO;
        loop {
            if is_stale {
                leased = self.refresh(call.table, end).await?;
            }
            let local = self.exclude(call, Some(own));
            let mut sum = local.ok_or("this proxy is shutting down")?;
            let mut failure = None;
            let replies = self.exclude_on(leased.proxies.difference(&confirmed), call);
            let replies = replies.await;
            for (proxy, reply) in replies {
                match reply {
                    Ok(reply) => {
                        confirmed.extend((!reply.in_use).then_some(proxy));
                        sum.in_use |= reply.in_use;
                        sum.joins = sum.joins.max(reply.joins);
                    }
                    Err(error) => failure = Some(error),
                }
            }
            // A proxy that is missing from the snapshot may have borrowed the ids.
            is_stale = failure.is_some() || sum.joins > leased.joins;
            if let Some(error) = failure {
                *why = error;
                sleep(std::mem::replace(&mut fence_poll, FENCE_POLL)).await;
            } else if sum.in_use || is_stale {
                *why = "it was generated for a statement that is still running".to_string();
                backoff.pause().await;
            } else {
                return Ok(());
            }
        }
    }

    /// Reads which proxies may have a table's ids, and prevents further leases below `at_least`.
    async fn refresh(&self, table: TableId, at_least: u64) -> Result<LeasedIds, String> {
        let claim = SequenceClaim {
            table,
            incarnation: self.peers().me().registered().incarnation,
            ordered: false,
            at_least,
            block: 0,
            reserve: 0,
            unreachable: None,
            settled: 0,
        };
        let leased = self.submit(claim).await.map_err(|e| e.to_string())?.leased;
        self.with(table, |s| s.set_leased(leased.clone()));
        Ok(leased)
    }
}
