//! Detects orphaned transactions, whose proxy is known to be dead, so that recovery need not wait for its
//! usual delay.
//!
//! A branch does not record which proxy owns it. So when a registered proxy's port is closed, or this proxy
//! has restarted since a transaction began, the proxies are asked which of the in-doubt transactions they are
//! committing. A wrong guess rolls back a COMMIT in flight but cannot break atomicity, because the
//! coordinator decides.

use crate::Gid;
use peers::call::CommitsRequest;
use peers::{PeerError, Peers};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Age at which the proxies are asked about a branch. A COMMIT in flight rarely takes this long.
pub(crate) const SUSPECT_AFTER: Duration = Duration::from_millis(200);
/// Timeout for the proxies' replies. A frozen proxy is not known to be dead.
const REPLY_TIMEOUT: Duration = Duration::from_millis(250);
/// How long recovery leaves a large transaction alone after its proxy has claimed it.
const CLAIM_PERIOD: Duration = Duration::from_secs(5);
/// Maximum number of transactions per call.
const BATCH_MAX: usize = 1_000;

/// The distributed transactions that this proxy is committing, at most one per session.
#[derive(Debug, Default)]
pub struct LocalCommits(Mutex<BTreeMap<Gid, CommitSize>>);

/// Whether a COMMIT may outlast the delay after which recovery takes its branches for abandoned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitSize {
    /// It may not.
    Small,
    /// It may, so recovery waits for as long as its proxy responds.
    Large,
}

/// Keeps a transaction in [`LocalCommits`] until dropped.
#[derive(Debug)]
pub struct LocalCommit(Arc<LocalCommits>, Gid);

impl LocalCommits {
    fn all(&self) -> MutexGuard<'_, BTreeMap<Gid, CommitSize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a transaction. Call this before preparing any of its branches.
    pub fn begin(self: &Arc<Self>, gid: Gid, size: CommitSize) -> LocalCommit {
        self.all().insert(gid, size);
        LocalCommit(self.clone(), gid)
    }

    /// Replies to another proxy's query: returns those of its gids that this proxy is committing.
    pub fn reply(&self, mut asked: CommitsRequest) -> Vec<String> {
        let all = self.all();
        let only_large = asked.only_large;
        let is_own = |gid: &String| {
            let size = gid.parse().ok().and_then(|gid| all.get(&gid));
            size.is_some_and(|size| *size == CommitSize::Large || !only_large)
        };
        asked.gids.retain(is_own);
        asked.gids
    }
}

impl Drop for LocalCommit {
    fn drop(&mut self) {
        self.0.all().remove(&self.1);
    }
}

/// The large transactions that a proxy has recently claimed to be committing. One of their branches may be
/// prepared long before the others, and recovery would then abort every attempt.
#[derive(Default)]
pub(crate) struct LargeCommits(BTreeMap<Gid, Instant>);

impl LargeCommits {
    /// Asks the proxies which of the transactions in `waiting` are large commits in flight.
    pub(crate) async fn refresh(&mut self, peers: &Peers, waiting: impl Iterator<Item = Gid>) {
        self.0.retain(|_, claimed| claimed.elapsed() < CLAIM_PERIOD);
        let gids = Vec::from_iter(waiting.take(BATCH_MAX).map(|gid| gid.to_string()));
        if gids.is_empty() {
            return;
        }
        let request = CommitsRequest {
            gids,
            only_large: true,
        };
        let Ok(asked) = tokio::time::timeout(REPLY_TIMEOUT, peers.call_all(request)).await else {
            return;
        };
        let claimed = asked
            .per_proxy
            .into_iter()
            .filter_map(|reply| reply.result.ok())
            .flatten();
        self.0
            .extend(claimed.filter_map(|gid| Some((gid.parse().ok()?, Instant::now()))));
    }

    pub(crate) fn contains(&self, gid: &Gid) -> bool {
        self.0.contains_key(gid)
    }
}

/// Returns the transactions in `waiting` that no live proxy will finish. `started` is the Unix time at which
/// this proxy started.
pub(crate) async fn find_orphans(
    peers: &Peers,
    mut waiting: Vec<Gid>,
    started: Duration,
) -> Vec<Gid> {
    waiting.truncate(BATCH_MAX);
    if waiting.is_empty() {
        return waiting;
    }
    let gids = waiting.iter().map(Gid::to_string).collect();
    let asked = tokio::time::timeout(
        REPLY_TIMEOUT,
        peers.call_all(CommitsRequest {
            gids,
            only_large: false,
        }),
    )
    .await;
    // A stale list of proxies may be incomplete.
    let Some(asked) = asked.ok().filter(|a| a.stale.is_none()) else {
        return Vec::new();
    };
    let replies = asked.per_proxy.into_iter().map(|h| h.result);
    select_orphans(waiting, replies, started)
}

/// Returns the transactions that no live proxy claims, and that may belong to a dead proxy or to an earlier
/// run of this one. Returns none unless all live proxies have replied.
fn select_orphans(
    mut waiting: Vec<Gid>,
    replies: impl IntoIterator<Item = Result<Vec<String>, PeerError>>,
    started: Duration,
) -> Vec<Gid> {
    let mut claimed = BTreeSet::new();
    let mut has_dead = false;
    for reply in replies {
        match reply {
            Ok(gids) => claimed.extend(gids),
            Err(silent) if silent.is_dead() => has_dead = true,
            Err(_) => return Vec::new(),
        }
    }
    waiting.retain(|gid| has_dead || gid.since_epoch() < started);
    waiting.retain(|gid| !claimed.contains(&gid.to_string()));
    waiting
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_of_possibly_live_proxies_are_not_orphans() {
        let gid = |n| Gid::new(Duration::from_secs(n), catalog::ShardId(1), [0; 6]);
        let own = Arc::<LocalCommits>::default();
        let _in_flight = own.begin(gid(1), CommitSize::Small);
        drop(own.begin(gid(2), CommitSize::Small));
        let gids = vec![gid(1).to_string(), gid(2).to_string()];
        let living = || {
            Ok(own.reply(CommitsRequest {
                gids: gids.clone(),
                only_large: false,
            }))
        };
        let dead = || Err(PeerError::Closed("there".into()));
        let frozen = || Err(PeerError::TimedOut(1));
        let orphans = |replies: Vec<_>, started_s| {
            select_orphans(
                vec![gid(1), gid(2)],
                replies,
                Duration::from_secs(started_s),
            )
        };
        assert_eq!(orphans(vec![living(), dead()], 0), [gid(2)]);
        assert_eq!(orphans(vec![living()], 0), []);
        assert_eq!(orphans(vec![living()], 3), [gid(2)]);
        assert_eq!(orphans(vec![living(), dead(), frozen()], 3), []);
    }
}
