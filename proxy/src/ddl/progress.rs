//! How far a job is on each shard, and what a repeated statement may conclude from that.
//!
//! A shard is noted as [`ShardProgress::Sent`] before it gets the statement, so one that is pending has
//! certainly not done it. Of one that was sent the statement, "it is there already" means that it is done.

use super::turn::Turn;
use catalog::{JobId, ShardId, ShardProgress, TableName};
use errors::AvailabilityError;
use shard::ShardError;
use std::collections::BTreeMap;
use wire::reply::ErrPacket;

/// Errors that say "it is done already", when a job is taken up again.
const DONE_ALREADY: [u16; 12] = [
    1007, 1008, 1050, 1051, 1060, 1061, 1091, 1146, 1017, 1359, 1360, 1826,
];

/// A job that was started or taken up.
pub(super) struct Running {
    pub id: JobId,
    pub shards: Vec<(ShardId, ShardProgress)>,
    /// Why shards have not done it in this run.
    pub failures: Vec<ShardError>,
    /// Checksums of what it changes, from before shards got it.
    pub before: BTreeMap<ShardId, u32>,
    /// An earlier run has changed a shard, or may have.
    pub resumed: bool,
    /// What it changes.
    pub objects: Vec<TableName>,
    /// No other session works on them.
    pub turn: Turn,
}

impl Running {
    pub(super) fn new(
        id: JobId,
        shards: Vec<(ShardId, ShardProgress)>,
        objects: Vec<TableName>,
        turn: Turn,
    ) -> Self {
        let before = shards
            .iter()
            .filter_map(|(shard, progress)| match progress {
                ShardProgress::Sent { before, .. } => Some((*shard, (*before)?)),
                _ => None,
            });
        let mut job = Running {
            id,
            before: before.collect(),
            shards,
            failures: Vec::new(),
            resumed: false,
            objects,
            turn,
        };
        job.resumed = job.may_have_begun();
        job
    }

    /// Shards that have not begun, in the order in which they will; none if others have done it already.
    pub(super) fn pending(&self) -> Vec<ShardId> {
        match self.resumed {
            true => Vec::new(),
            false => self.shards.iter().map(|(s, _)| *s).collect(),
        }
    }

    /// This shard goes first.
    pub(super) fn put_first(&mut self, shard: ShardId) {
        self.shards.sort_by_key(|(s, _)| *s != shard);
    }

    /// That shard number `n` may have done it, with the last that is known.
    pub(super) fn sent(&self, n: usize, last: &str) -> ShardProgress {
        let (last, before) = (
            last.to_string(),
            self.before.get(&self.shards[n].0).copied(),
        );
        ShardProgress::Sent { last, before }
    }

    /// True if a shard has done it.
    pub(super) fn has_begun(&self) -> bool {
        self.shards.iter().any(|(_, p)| *p == ShardProgress::Done)
    }

    /// The numbers of those shards of which it is not known whether they have.
    pub(super) fn in_doubt(&self) -> Vec<usize> {
        let is_sent = |n: &usize| matches!(self.shards[*n].1, ShardProgress::Sent { .. });
        (0..self.shards.len()).filter(is_sent).collect()
    }

    /// False if nothing would be left of it on any shard.
    pub(super) fn may_have_begun(&self) -> bool {
        self.has_begun() || !self.in_doubt().is_empty()
    }
}

/// True for an error that a server gives for a row: duplicates, NULLs, values that do not fit, failed
/// conditions.
pub(super) fn is_of_rows(err: &ErrPacket) -> bool {
    /// Those without a class of their own.
    const OTHERS: [u16; 6] = [1118, 1366, 1411, 1526, 3819, 3903];
    matches!(&err.sqlstate[..2], b"22" | b"23" | b"01") || OTHERS.contains(&err.code)
}

/// How far shard number `n` of a job is, by what it said and how far it was before.
pub(super) fn progress_of<T>(
    job: &Running,
    n: usize,
    said: &Result<T, ShardError>,
) -> ShardProgress {
    use AvailabilityError::{AccountRefused, Down, Unreachable};
    let Err(error) = said else {
        return ShardProgress::Done;
    };
    let was_sent = matches!(job.shards[n].1, ShardProgress::Sent { .. });
    let is_in_doubt = match error {
        ShardError::Server { err, .. } if was_sent && DONE_ALREADY.contains(&err.code) => {
            return ShardProgress::Done;
        }
        // Rows that forbid it did so before; a lock that is not free says nothing of then.
        ShardError::Server { err, .. } => was_sent && !is_of_rows(err),
        ShardError::Unusable(Unreachable { .. } | AccountRefused { .. } | Down { .. }) => was_sent,
        ShardError::Unusable(_) => was_sent || !error.is_exhaustion(),
    };
    match is_in_doubt {
        true => job.sent(n, &error.to_string()),
        false => ShardProgress::Failed(error.to_string()),
    }
}

/// True if the same names are taken after these renames as before, so that a server would do them again.
pub(super) fn exchanges_names(renames: &[(TableName, TableName)]) -> bool {
    // Whether a name is taken before the first of them, and by now.
    let mut taken = BTreeMap::new();
    for (from, to) in renames {
        taken.entry(from).or_insert((true, true)).1 = false;
        taken.entry(to).or_insert((false, false)).1 = true;
    }
    taken.values().all(|(before, now)| before == now)
}
