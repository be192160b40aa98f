//! Tracks *key updates*: commits that move rows between shards by changing their sharding key
//! (docs/decisions/cross-shard-writes.md). A statement that reads one shard before such a commit and another
//! after it may miss a row. It therefore starts only while no move is open, and must not overlap with one.

use catalog::ShardId;
use peers::call::{KeyUpdate, TableBits};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Maximum number of open moves tracked. Beyond it, the proxies and shards are queried again, as after a
/// restart.
const OPEN_MAX: usize = 10_000;

/// The gid of a marker decision record, which a shard gets before its first move is announced. No transaction
/// has this gid, and since it sorts after all others the record is never purged.
pub const MARKER_GID: &str = "ffffffffffffffffffffffffffffffff";

/// The key updates known to one proxy.
#[derive(Debug, Default)]
pub struct KeyUpdates {
    tracked: Mutex<TrackedMoves>,
    /// Serializes queries to the shards, which use connections outside the pools and could exhaust them.
    pub query_lock: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct TrackedMoves {
    /// The incarnation of this proxy under which the announcements arrived.
    incarnation: u64,
    /// Logical clock. Advances with each announcement and whenever announcements may have been missed.
    clock: u64,
    /// The clock value at which announcements may last have been missed.
    since: u64,
    /// Shards that were scanned after `since`, and after the proxies were queried.
    scanned: BTreeSet<ShardId>,
    /// Shards found without [`MARKER_GID`] after `since`. All of their moves are announced to this proxy.
    unmarked: BTreeSet<ShardId>,
    /// Shards that have the marker.
    marked: BTreeSet<ShardId>,
    /// Clock value of the last announcement, for each bit of [`TableBits`].
    last: Vec<u64>,
    open: Vec<OpenKeyUpdate>,
    /// Moves that this proxy's sessions are committing, at most one per session.
    local: Vec<KeyUpdate>,
}

/// A key update that is not known to have finished.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OpenKeyUpdate {
    /// A move that its proxy has announced.
    Announced(KeyUpdate),
    /// An in-doubt branch found by scanning a shard. It may move rows of any table.
    Found {
        /// The id of the branch's transaction.
        gid: String,
        /// The shard on which the branch was found.
        shard: ShardId,
    },
}

/// A value of the logical clock of [`KeyUpdates`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyUpdateClock(u64);

/// Tells whether a statement may start.
#[derive(Debug, PartialEq, Eq)]
pub enum KeyUpdateStatus {
    /// No move on the statement's tables is open at this clock value.
    Quiet(KeyUpdateClock),
    /// Moves may be open whose announcement this proxy has missed.
    Unknown(KeyUpdateClock),
    /// These moves are open.
    Open(Vec<OpenKeyUpdate>),
}

/// Registers a move that a local session is committing, until dropped.
#[derive(Debug)]
pub struct LocalKeyUpdate(Arc<KeyUpdates>, String);

impl Drop for LocalKeyUpdate {
    fn drop(&mut self) {
        self.0.tracked().local.retain(|m| m.gid != self.1);
    }
}

impl TrackedMoves {
    fn invalidate(&mut self) {
        self.clock += 1;
        self.since = self.clock;
        self.scanned.clear();
        self.unmarked.clear();
    }

    /// Returns the shards between which a row may be moving unannounced. That takes at least two.
    fn unverified_shards(&self, shards: &[ShardId]) -> Vec<ShardId> {
        let rest = shards.iter().filter(|s| !self.unmarked.contains(s));
        if rest.clone().count() < 2 || rest.clone().all(|s| self.scanned.contains(s)) {
            Vec::new()
        } else {
            rest.copied().collect()
        }
    }

    /// Resets the state on a new incarnation, because a fenced proxy receives no announcements.
    fn set_incarnation(&mut self, incarnation: u64) {
        if std::mem::replace(&mut self.incarnation, incarnation) != incarnation {
            self.invalidate();
        }
    }

    fn add(&mut self, open: OpenKeyUpdate) {
        if self.open.len() >= OPEN_MAX {
            self.open.clear();
            self.invalidate();
        }
        if !self.open.contains(&open) {
            self.open.push(open);
        }
    }
}

impl KeyUpdates {
    fn tracked(&self) -> MutexGuard<'_, TrackedMoves> {
        self.tracked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a local session's move. Call this before announcing the move.
    pub fn commit(self: &Arc<Self>, key_update: KeyUpdate) -> LocalKeyUpdate {
        let gid = key_update.gid.clone();
        self.tracked().local.push(key_update);
        LocalKeyUpdate(self.clone(), gid)
    }

    /// Returns the moves that local sessions are committing.
    pub fn local(&self) -> Vec<KeyUpdate> {
        self.tracked().local.clone()
    }

    /// Records an announced move.
    pub fn begin(&self, key_update: KeyUpdate) {
        let tracked = &mut *self.tracked();
        tracked.clock += 1;
        tracked.last.resize(TableBits::COUNT, 0);
        for bit in key_update.tables.bits() {
            tracked.last[bit] = tracked.clock;
        }
        tracked.add(OpenKeyUpdate::Announced(key_update));
    }

    /// Removes a move whose proxy has announced its end.
    pub fn end(&self, gid: &str) {
        let is_it = |m: &OpenKeyUpdate| matches!(m, OpenKeyUpdate::Announced(m) if m.gid == gid);
        self.tracked().open.retain(|m| !is_it(m));
    }

    /// Removes a move that was found to have finished.
    pub fn remove(&self, ended: &OpenKeyUpdate) {
        self.tracked().open.retain(|m| m != ended);
    }

    /// Returns true if the shard is known to have the [`MARKER_GID`] record.
    pub fn is_marked(&self, shard: ShardId) -> bool {
        self.tracked().marked.contains(&shard)
    }

    /// Records that the shard has the marker.
    pub fn note_marked(&self, shard: ShardId) {
        self.tracked().marked.insert(shard);
    }

    /// Records that a query sent after `asked` found no marker on the shard.
    pub fn note_unmarked(&self, asked: KeyUpdateClock, shard: ShardId) {
        let mut tracked = self.tracked();
        if tracked.since <= asked.0 {
            tracked.unmarked.insert(shard);
        }
    }

    /// Returns those of a statement's shards that make its status [`KeyUpdateStatus::Unknown`].
    pub fn unverified_shards(&self, shards: &[ShardId]) -> Vec<ShardId> {
        self.tracked().unverified_shards(shards)
    }

    /// Records the open moves that the proxies and `shards` reported to queries sent after `asked`.
    pub fn catch_up(&self, asked: KeyUpdateClock, shards: &[ShardId], open: Vec<OpenKeyUpdate>) {
        let mut tracked = self.tracked();
        open.into_iter().for_each(|one| tracked.add(one));
        if tracked.since <= asked.0 {
            tracked.scanned.extend(shards);
        }
    }

    /// Returns the move status for a statement on these tables and shards.
    pub fn status(
        &self,
        incarnation: u64,
        tables: TableBits,
        shards: &[ShardId],
    ) -> KeyUpdateStatus {
        let mut tracked = self.tracked();
        tracked.set_incarnation(incarnation);
        let now = KeyUpdateClock(tracked.clock);
        if !tracked.unverified_shards(shards).is_empty() {
            return KeyUpdateStatus::Unknown(now);
        }
        let matters = |m: &&OpenKeyUpdate| match m {
            OpenKeyUpdate::Announced(m) => m.tables.intersects(tables),
            OpenKeyUpdate::Found { shard, .. } => shards.contains(shard),
        };
        let open: Vec<_> = tracked.open.iter().filter(matters).cloned().collect();
        if open.is_empty() {
            KeyUpdateStatus::Quiet(now)
        } else {
            KeyUpdateStatus::Open(open)
        }
    }

    /// Returns true if no move on these tables has begun since the quiet moment `then`.
    pub fn is_quiet_since(
        &self,
        incarnation: u64,
        tables: TableBits,
        then: KeyUpdateClock,
    ) -> bool {
        let mut tracked = self.tracked();
        tracked.set_incarnation(incarnation);
        let mut last = tables.bits().filter_map(|n| tracked.last.get(n));
        // If no move was ever seen, a new incarnation is no reason to fail.
        let has_seen_none = tracked.last.is_empty() && tracked.marked.is_empty();
        (has_seen_none || tracked.since <= then.0) && last.all(|at| *at <= then.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::TableId;

    const SHARDS: [ShardId; 2] = [ShardId(1), ShardId(2)];

    fn table(id: u64) -> TableBits {
        let mut bits = TableBits::default();
        bits.add(TableId(id));
        bits
    }

    fn quiet(moves: &KeyUpdates, incarnation: u64) -> KeyUpdateClock {
        loop {
            match moves.status(incarnation, table(1), &SHARDS) {
                KeyUpdateStatus::Quiet(now) => return now,
                KeyUpdateStatus::Unknown(now) => moves.catch_up(now, &SHARDS, Vec::new()),
                open => panic!("{open:?}"),
            }
        }
    }

    #[test]
    fn a_move_counts_for_its_tables_even_when_it_has_ended() {
        let moves = KeyUpdates::default();
        let before = quiet(&moves, 1);
        moves.begin(KeyUpdate {
            gid: "a".to_string(),
            tables: table(1),
            shards: SHARDS.to_vec(),
        });
        let status = |id| moves.status(1, table(id), &SHARDS);
        assert!(matches!(status(1), KeyUpdateStatus::Open(_)));
        assert!(matches!(status(2), KeyUpdateStatus::Quiet(_)));
        moves.end("a");
        assert!(!moves.is_quiet_since(1, table(1), before));
        assert!(moves.is_quiet_since(1, table(2), before));
        assert!(moves.is_quiet_since(1, table(1), quiet(&moves, 1)));
    }

    #[test]
    fn fencing_invalidates_earlier_state() {
        let moves = KeyUpdates::default();
        let before = quiet(&moves, 1);
        assert!(moves.is_quiet_since(2, table(1), before), "no move so far");
        moves.note_marked(SHARDS[0]);
        assert!(!moves.is_quiet_since(2, table(1), before));
        moves.catch_up(before, &SHARDS, Vec::new());
        moves.note_unmarked(before, SHARDS[1]);
        let status = moves.status(2, table(1), &SHARDS);
        assert!(matches!(status, KeyUpdateStatus::Unknown(_)));
    }
}
