//! For recovery: tracks prepared branches and selects those old enough to be resolved by querying
//! their coordinator.

use crate::{Gid, Xid};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The prepared branches that XA RECOVER lists, each with the time this process first saw it. Clocks of
/// different machines are never compared.
#[derive(Debug, Default)]
pub struct BranchTracker {
    seen: BTreeMap<Xid, Duration>,
}

impl BranchTracker {
    /// Records the branches that a shard lists at process time `now`. Branches that it no longer lists have
    /// finished.
    pub fn note(&mut self, shard: catalog::ShardId, listed: &[Xid], now: Duration) {
        let listed: BTreeSet<&Xid> = listed.iter().filter(|x| x.shard == shard).collect();
        self.seen
            .retain(|xid, _| xid.shard != shard || listed.contains(xid));
        for xid in &listed {
            self.seen.entry(**xid).or_insert(now);
        }
        debug_assert!(
            self.seen.keys().filter(|xid| xid.shard == shard).eq(listed),
            "exactly the listed branches of the shard are tracked"
        );
    }

    /// Returns the branches that have been prepared for at least `delay`, grouped by transaction. A commit in
    /// flight takes milliseconds. One that exceeds the delay is rolled back, which is safe but wasteful.
    pub fn due(&self, now: Duration, delay: Duration) -> BTreeMap<Gid, Vec<Xid>> {
        let mut out: BTreeMap<Gid, Vec<Xid>> = BTreeMap::new();
        for (xid, since) in &self.seen {
            if now.saturating_sub(*since) >= delay {
                out.entry(xid.gid).or_default().push(*xid);
            }
        }
        out
    }

    /// Returns true if a branch has been prepared for less than `age`.
    pub fn has_newer(&self, now: Duration, age: Duration) -> bool {
        let mut since = self.seen.values();
        since.any(|since| now.saturating_sub(*since) < age)
    }

    /// Returns a copy without the branches that match the predicate.
    pub fn without(&self, is_left_out: impl Fn(&Xid) -> bool) -> BranchTracker {
        let mut seen = self.seen.clone();
        seen.retain(|xid, _| !is_left_out(xid));
        BranchTracker { seen }
    }

    /// Returns the shards that have branches.
    pub(crate) fn shards(&self) -> BTreeSet<catalog::ShardId> {
        self.seen.keys().map(|xid| xid.shard).collect()
    }

    /// Returns the number of prepared branches.
    pub fn len(&self) -> usize {
        self.seen.len()
    }

    /// Returns true if no branch is prepared.
    pub fn is_empty(&self) -> bool {
        self.seen.is_empty()
    }

    /// Returns the age of the oldest prepared branch.
    pub fn oldest(&self, now: Duration) -> Duration {
        let first = self.seen.values().min();
        first.map_or(Duration::ZERO, |since| now.saturating_sub(*since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::ShardId;

    #[test]
    fn only_long_prepared_branches_are_due() {
        let s = Duration::from_secs;
        let gid = |n| Gid::new(s(n), ShardId(1), [0; 6]);
        let xid = |n, shard| Xid {
            gid: gid(n),
            shard: ShardId(shard),
        };
        let mut recovery = BranchTracker::default();
        recovery.note(ShardId(2), &[xid(1, 2), xid(2, 2)], s(10));
        recovery.note(ShardId(3), &[xid(1, 3)], s(11));
        assert!(recovery.due(s(11), s(2)).is_empty());
        recovery.note(ShardId(2), &[xid(1, 2), xid(3, 2)], s(12));
        let due = recovery.due(s(13), s(2));
        assert_eq!(due, BTreeMap::from([(gid(1), vec![xid(1, 2), xid(1, 3)])]));
        assert_eq!((recovery.len(), recovery.oldest(s(13))), (3, s(3)));
        recovery.note(ShardId(2), &[], s(14));
        recovery.note(ShardId(3), &[], s(14));
        assert!(recovery.is_empty());
    }
}
