//! What becomes of branches whose proxy is gone: who has been prepared for long is asked about at home.

use crate::{Gid, Xid};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What home says of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// It has committed.
    Committed,
    /// It has not, and cannot any more.
    Aborted,
}

/// Prepared branches, as XA RECOVER lists them, and since when this process has seen each. No clock is
/// compared with another machine's.
#[derive(Debug, Default)]
pub struct Recovery {
    seen: BTreeMap<Xid, Duration>,
}

impl Recovery {
    /// Takes what a shard lists at a time `now` of the process; what was listed there before and is not any
    /// more is over.
    pub fn note(&mut self, shard: catalog::ShardId, listed: &[Xid], now: Duration) {
        let listed: BTreeSet<&Xid> = listed.iter().filter(|x| x.shard == shard).collect();
        self.seen
            .retain(|xid, _| xid.shard != shard || listed.contains(xid));
        for xid in listed {
            self.seen.entry(*xid).or_insert(now);
        }
    }

    /// Branches that have been prepared for `patience`, by transaction. A commit that is on its way takes
    /// milliseconds; one that takes longer than this is undone, which is safe, but a pity.
    pub fn due(&self, now: Duration, patience: Duration) -> BTreeMap<Gid, Vec<Xid>> {
        let mut out: BTreeMap<Gid, Vec<Xid>> = BTreeMap::new();
        for (xid, since) in &self.seen {
            if now.saturating_sub(*since) >= patience {
                out.entry(xid.gid).or_default().push(*xid);
            }
        }
        out
    }

    /// True if a branch has been prepared for less than `age`.
    pub fn has_newer(&self, now: Duration, age: Duration) -> bool {
        let mut since = self.seen.values();
        since.any(|since| now.saturating_sub(*since) < age)
    }

    /// The same without some branches.
    pub fn without(&self, is_left_out: impl Fn(&Xid) -> bool) -> Recovery {
        let mut seen = self.seen.clone();
        seen.retain(|xid, _| !is_left_out(xid));
        Recovery { seen }
    }

    /// How many are prepared.
    pub fn len(&self) -> usize {
        self.seen.len()
    }

    /// True if none is.
    pub fn is_empty(&self) -> bool {
        self.seen.is_empty()
    }

    /// For how long the oldest has been prepared.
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
    fn only_what_stays_prepared_is_due() {
        let s = Duration::from_secs;
        let gid = |n| Gid::new(s(n), ShardId(1), [0; 6]);
        let xid = |n, shard| Xid {
            gid: gid(n),
            shard: ShardId(shard),
        };
        let mut recovery = Recovery::default();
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
