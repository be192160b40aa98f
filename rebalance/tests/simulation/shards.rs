//! Models the shards for cutover: one table's serving and shadow tables by name, and the one connection that
//! may rename them. `tests/it/reshard/cutover_faults.rs` tests real servers.

use crate::rng::Rng;
use rebalance::state_machine::{CutoverName, ExistingNames};
use std::collections::BTreeMap;

pub(crate) const SHARDS: usize = 3;
pub(crate) const KEYS: usize = 6;

/// A table name on a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Slot {
    Own,
    /// The name of a table while it is not serving; true for the new layout.
    Spare(bool),
}

impl Slot {
    fn of(name: CutoverName, serves_new: bool) -> Slot {
        match name {
            CutoverName::Own => Slot::Own,
            CutoverName::Away => Slot::Spare(serves_new),
            CutoverName::Shadow => Slot::Spare(!serves_new),
        }
    }
}

/// Values by key.
type Rows = BTreeMap<usize, u64>;

/// A RENAME in flight.
#[derive(Debug, Clone)]
pub(crate) struct Rename {
    pub(crate) shard: usize,
    pub(crate) conn: u64,
    pub(crate) serves_new: bool,
    pub(crate) pairs: &'static [(CutoverName, CutoverName)],
}

pub(crate) struct Shards {
    copies: [BTreeMap<Slot, Rows>; SHARDS],
    /// Connections with lower ids have been killed.
    oldest_conn: [u64; SHARDS],
    last_conn: u64,
    /// The shard of each key, in the old and in the new layout.
    places: [[usize; KEYS]; 2],
}

impl Shards {
    pub(crate) fn new(rng: &mut Rng) -> Self {
        let mut layout = || {
            let first = rng.below(SHARDS);
            let count = 1 + rng.below(SHARDS);
            std::array::from_fn(|_| (first + rng.below(count)) % SHARDS)
        };
        let mut shards = Self {
            copies: Default::default(),
            oldest_conn: [0; SHARDS],
            last_conn: 0,
            places: [layout(), layout()],
        };
        for key in 0..KEYS {
            let copies = &mut shards.copies[shards.places[0][key]];
            copies.entry(Slot::Own).or_default().insert(key, 0);
        }
        shards
    }

    pub(crate) fn place(&self, key: usize, is_new: bool) -> usize {
        self.places[usize::from(is_new)][key]
    }

    /// True if the shard has a table in the given layout.
    pub(crate) fn is_in(&self, shard: usize, is_new: bool) -> bool {
        self.places[usize::from(is_new)].contains(&shard)
    }

    /// Returns the row as statements see it.
    pub(crate) fn row(&mut self, shard: usize, key: usize) -> Option<&mut u64> {
        self.copies[shard].get_mut(&Slot::Own)?.get_mut(&key)
    }

    pub(crate) fn connect(&mut self, shard: usize, ends_others: bool) -> u64 {
        self.last_conn += 1;
        if ends_others {
            self.oldest_conn[shard] = self.last_conn;
        }
        self.last_conn
    }

    pub(crate) fn is_open(&self, shard: usize, conn: u64) -> bool {
        conn >= self.oldest_conn[shard]
    }

    pub(crate) fn names(&self, shard: usize, serves_new: bool) -> ExistingNames {
        let has = |name| self.copies[shard].contains_key(&Slot::of(name, serves_new));
        ExistingNames {
            own: has(CutoverName::Own),
            away: has(CutoverName::Away),
            shadow: has(CutoverName::Shadow),
        }
    }

    /// Applies all pairs or none; returns true on success.
    pub(crate) fn rename(&mut self, r: &Rename) -> bool {
        let mut copies = self.copies[r.shard].clone();
        let is_valid = r.pairs.iter().all(|(from, to)| {
            let rows = copies.remove(&Slot::of(*from, r.serves_new));
            rows.is_some_and(|rows| copies.insert(Slot::of(*to, r.serves_new), rows).is_none())
        });
        let is_done = is_valid && self.is_open(r.shard, r.conn);
        if is_done {
            self.copies[r.shard] = copies;
        }
        is_done
    }

    /// Creates the missing shadow tables.
    pub(crate) fn prepare(&mut self, serves_new: bool) {
        for shard in self.places[usize::from(!serves_new)] {
            let next = Slot::of(CutoverName::Shadow, serves_new);
            self.copies[shard].entry(next).or_default();
        }
    }

    /// Copies the rows of the renamed-away tables into the shadow tables; `None` if a table or row is
    /// missing.
    pub(crate) fn catch_up(&mut self, serves_new: bool) -> Option<()> {
        for key in 0..KEYS {
            let from = self.place(key, serves_new);
            let to = self.place(key, !serves_new);
            let value = *self.copies[from]
                .get(&Slot::of(CutoverName::Away, serves_new))?
                .get(&key)?;
            self.copies[to]
                .get_mut(&Slot::of(CutoverName::Shadow, serves_new))?
                .insert(key, value);
        }
        Some(())
    }

    pub(crate) fn clean_up(&mut self) {
        for copies in &mut self.copies {
            copies.retain(|slot, _| *slot == Slot::Own);
        }
    }

    /// Counts the rows under all names.
    pub(crate) fn rows(&self) -> usize {
        self.copies
            .iter()
            .flat_map(|c| c.values())
            .map(Rows::len)
            .sum()
    }
}
