//! What a proxy knows of commits that move rows between shards (decision 51). A statement that reads its
//! shards on both sides of one may miss a row, so it begins while none is open, and must meet none.

use catalog::ShardId;
use peers::call::{KeyMove, TableBits};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Open moves that are remembered. Beyond that, proxies and shards are asked anew, as after a start.
const OPEN_MAX: usize = 10_000;

/// A shard has a decision under this name from before its first move is announced. No transaction has the
/// name, and as it is later than all, the decision is never forgotten.
pub const MARK: &str = "ffffffffffffffffffffffffffffffff";

/// The moves that one proxy knows of.
#[derive(Debug, Default)]
pub struct KeyMoves {
    known: Mutex<Known>,
    /// Held while shards are asked: that takes connections beside the pools, which many would exhaust.
    pub asking: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct Known {
    /// The registration under which announcements came.
    incarnation: u64,
    /// Counts announcements, and the times that some may have been missed.
    clock: u64,
    /// When some may have been missed last.
    since: u64,
    /// Shards that were searched since then, after the proxies were asked.
    searched: BTreeSet<ShardId>,
    /// Shards that had no [`MARK`] since then: all their moves are heard of.
    unmarked: BTreeSet<ShardId>,
    /// Shards that have it.
    marked: BTreeSet<ShardId>,
    /// The last announcement for each place of [`TableBits`].
    last: Vec<u64>,
    open: Vec<OpenMove>,
    /// Those that sessions here are committing, one for each at most.
    own: Vec<KeyMove>,
}

/// A commit that is not known to have ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OpenMove {
    /// Its proxy has said so.
    Announced(KeyMove),
    /// A branch that waited on a shard when that was searched: it may move rows of any table.
    Found {
        /// The name of its transaction.
        gid: String,
        /// Where it waited.
        shard: ShardId,
    },
}

/// A moment in what a proxy knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MoveClock(u64);

/// Whether a statement may begin.
#[derive(Debug, PartialEq, Eq)]
pub enum Outlook {
    /// No move of its tables is open at this moment.
    Quiet(MoveClock),
    /// Moves that began before this proxy heard of any may be open.
    Unknown(MoveClock),
    /// These are open.
    Open(Vec<OpenMove>),
}

/// A move that a session here is committing, until this is dropped.
#[derive(Debug)]
pub struct OwnMove(Arc<KeyMoves>, String);

impl Drop for OwnMove {
    fn drop(&mut self) {
        self.0.known().own.retain(|m| m.gid != self.1);
    }
}

impl Known {
    fn forget(&mut self) {
        self.clock += 1;
        self.since = self.clock;
        self.searched.clear();
        self.unmarked.clear();
    }

    /// Those between which a row may be moving unheard of. That takes two.
    fn doubtful(&self, shards: &[ShardId]) -> Vec<ShardId> {
        let rest = shards.iter().filter(|s| !self.unmarked.contains(s));
        match rest.clone().count() < 2 || rest.clone().all(|s| self.searched.contains(s)) {
            true => Vec::new(),
            false => rest.copied().collect(),
        }
    }

    /// A proxy that was fenced has not been called meanwhile.
    fn follow(&mut self, incarnation: u64) {
        if std::mem::replace(&mut self.incarnation, incarnation) != incarnation {
            self.forget();
        }
    }

    fn add(&mut self, open: OpenMove) {
        if self.open.len() >= OPEN_MAX {
            self.open.clear();
            self.forget();
        }
        if !self.open.contains(&open) {
            self.open.push(open);
        }
    }
}

impl KeyMoves {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Before a session here announces one.
    pub fn commit(self: &Arc<Self>, one: KeyMove) -> OwnMove {
        let gid = one.gid.clone();
        self.known().own.push(one);
        OwnMove(self.clone(), gid)
    }

    /// Those that sessions here are committing.
    pub fn own(&self) -> Vec<KeyMove> {
        self.known().own.clone()
    }

    /// One is announced.
    pub fn begin(&self, one: KeyMove) {
        let known = &mut *self.known();
        known.clock += 1;
        known.last.resize(TableBits::COUNT, 0);
        for place in one.tables.places() {
            known.last[place] = known.clock;
        }
        known.add(OpenMove::Announced(one));
    }

    /// Its proxy says that it has ended.
    pub fn end(&self, gid: &str) {
        let is_it = |m: &OpenMove| matches!(m, OpenMove::Announced(m) if m.gid == gid);
        self.known().open.retain(|m| !is_it(m));
    }

    /// It was found to have ended.
    pub fn settle(&self, ended: &OpenMove) {
        self.known().open.retain(|m| m != ended);
    }

    /// True if the shard is known to have the [`MARK`].
    pub fn is_marked(&self, shard: ShardId) -> bool {
        self.known().marked.contains(&shard)
    }

    /// It has.
    pub fn note_marked(&self, shard: ShardId) {
        self.known().marked.insert(shard);
    }

    /// It had none after `asked`.
    pub fn note_unmarked(&self, asked: MoveClock, shard: ShardId) {
        let mut known = self.known();
        if known.since <= asked.0 {
            known.unmarked.insert(shard);
        }
    }

    /// Those of a statement's shards that make its outlook unknown.
    pub fn doubtful(&self, shards: &[ShardId]) -> Vec<ShardId> {
        self.known().doubtful(shards)
    }

    /// What the proxies and these shards had open, asked after `asked`.
    pub fn catch_up(&self, asked: MoveClock, shards: &[ShardId], open: Vec<OpenMove>) {
        let mut known = self.known();
        open.into_iter().for_each(|one| known.add(one));
        if known.since <= asked.0 {
            known.searched.extend(shards);
        }
    }

    /// For a statement on these tables and shards.
    pub fn outlook(&self, incarnation: u64, tables: TableBits, shards: &[ShardId]) -> Outlook {
        let mut known = self.known();
        known.follow(incarnation);
        let now = MoveClock(known.clock);
        if !known.doubtful(shards).is_empty() {
            return Outlook::Unknown(now);
        }
        let matters = |m: &&OpenMove| match m {
            OpenMove::Announced(m) => m.tables.meets(tables),
            OpenMove::Found { shard, .. } => shards.contains(shard),
        };
        let open: Vec<_> = known.open.iter().filter(matters).cloned().collect();
        match open.is_empty() {
            true => Outlook::Quiet(now),
            false => Outlook::Open(open),
        }
    }

    /// True if no move of these tables has begun since a quiet moment.
    pub fn is_quiet_since(&self, incarnation: u64, tables: TableBits, then: MoveClock) -> bool {
        let mut known = self.known();
        known.follow(incarnation);
        let mut last = tables.places().filter_map(|n| known.last.get(n));
        // Where no move was ever seen, a new registration is no reason to fail.
        let has_seen_none = known.last.is_empty() && known.marked.is_empty();
        (has_seen_none || known.since <= then.0) && last.all(|at| *at <= then.0)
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

    fn quiet(moves: &KeyMoves, incarnation: u64) -> MoveClock {
        loop {
            match moves.outlook(incarnation, table(1), &SHARDS) {
                Outlook::Quiet(now) => return now,
                Outlook::Unknown(now) => moves.catch_up(now, &SHARDS, Vec::new()),
                open => panic!("{open:?}"),
            }
        }
    }

    #[test]
    fn a_move_counts_for_its_tables_even_when_it_has_ended() {
        let moves = KeyMoves::default();
        let before = quiet(&moves, 1);
        moves.begin(KeyMove {
            gid: "a".to_string(),
            tables: table(1),
            shards: SHARDS.to_vec(),
        });
        let outlook = |id| moves.outlook(1, table(id), &SHARDS);
        assert!(matches!(outlook(1), Outlook::Open(_)));
        assert!(matches!(outlook(2), Outlook::Quiet(_)));
        moves.end("a");
        assert!(!moves.is_quiet_since(1, table(1), before));
        assert!(moves.is_quiet_since(1, table(2), before));
        assert!(moves.is_quiet_since(1, table(1), quiet(&moves, 1)));
    }

    #[test]
    fn a_proxy_that_was_fenced_relies_on_nothing_of_before() {
        let moves = KeyMoves::default();
        let before = quiet(&moves, 1);
        assert!(moves.is_quiet_since(2, table(1), before), "no move so far");
        moves.note_marked(SHARDS[0]);
        assert!(!moves.is_quiet_since(2, table(1), before));
        moves.catch_up(before, &SHARDS, Vec::new());
        moves.note_unmarked(before, SHARDS[1]);
        let outlook = moves.outlook(2, table(1), &SHARDS);
        assert!(matches!(outlook, Outlook::Unknown(_)));
    }
}
