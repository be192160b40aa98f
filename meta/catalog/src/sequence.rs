//! The replicated part of AUTO_INCREMENT sequences: which proxy holds each one, and which proxies may have
//! ids from it. See docs/decisions/auto-increment.md.

use crate::command::Rejected;
use crate::model::{Catalog, TableId};
use crate::state::State;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A proxy's request to use a table's sequence, and to hold it if no other proxy does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SequenceClaim {
    /// Table id.
    pub table: TableId,
    /// The requesting proxy.
    pub incarnation: u64,
    /// False if each proxy generates from its own block, so that the holder does not matter.
    pub ordered: bool,
    /// No id below this one may be leased any more.
    pub at_least: u64,
    /// Number of ids to lease if the proxy may generate ids itself.
    pub block: u64,
    /// Number of ids to lease for outages if another proxy holds the sequence.
    pub reserve: u64,
    /// A holder that did not respond. It loses all its sequences.
    pub unreachable: Option<u64>,
    /// The proxy has known this generation for longer than a holder's lease.
    pub settled: u64,
}

/// A snapshot of who may have a table's ids.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeasedIds {
    /// The lowest id that was not leased yet.
    pub next: u64,
    /// The registered proxies that had used the sequence. Others can get lower ids only through these.
    pub proxies: BTreeSet<u64>,
    /// Number of proxies that had ever used the sequence. A greater number shows that `proxies` is stale.
    pub joins: u64,
}

impl LeasedIds {
    /// Number of proxies that had used the sequence and are no longer registered.
    pub fn departures(&self) -> u64 {
        self.joins.saturating_sub(self.proxies.len() as u64)
    }
}

/// The result of a [`SequenceClaim`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SequenceGrant {
    /// The holder's incarnation; `None` if the claim was not ordered.
    pub holder: Option<u64>,
    /// Counts the sequence's holders.
    pub term: u64,
    /// The leased ids: a block for a proxy that may generate ids, otherwise a reserved block.
    pub ids: Range<u64>,
    /// Blocks that were leased earlier must not be used below this id.
    pub floor: u64,
    /// The state of the sequence after the claim.
    pub leased: LeasedIds,
    /// The current [`SequenceHolders::generation`].
    pub generation: u64,
    /// The leases from before this generation have expired.
    pub settled: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Holding {
    holder: u64,
    is_revoked: bool,
    term: u64,
    floor: u64,
    proxies: BTreeSet<u64>,
    joins: u64,
}

/// The holders of all sequences.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SequenceHolders {
    /// Incremented when a holder is revoked or a sequence is raised. A heartbeat renews only the claims of
    /// the current generation.
    pub generation: u64,
    settled: u64,
    tables: BTreeMap<u64, Holding>,
}

impl SequenceHolders {
    pub(crate) fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// Takes all sequences from a proxy that may still be running.
    pub(crate) fn revoke(&mut self, incarnation: u64) {
        let is_held = |h: &&mut Holding| h.holder == incarnation && !h.is_revoked;
        for holding in self.tables.values_mut().filter(is_held) {
            holding.is_revoked = true;
            self.generation += 1;
        }
    }

    /// Makes the proxies discard their ids below `floor` when they renew their claims.
    pub(crate) fn raise(&mut self, table: TableId, floor: u64) {
        if let Some(holding) = self.tables.get_mut(&table.0) {
            holding.floor = floor;
            // No holder changes, so there is no lease to wait for.
            self.settled += u64::from(self.settled == self.generation);
            self.generation += 1;
        }
    }
}

impl State {
    /// Leases `count` consecutive ids, none below `at_least`.
    pub(crate) fn lease_ids(&mut self, table: TableId, at_least: u64, count: u64) -> Range<u64> {
        let next = self.sequences.entry(table.0).or_insert(1);
        let start = (*next).max(at_least);
        *next = start.saturating_add(count);
        start..*next
    }

    /// Forgets the sequences of the tables that `next` drops. A table that only gets a new id keeps its old
    /// sequence, because proxies use it until they have seen the change.
    pub(crate) fn forget_dropped_sequences(&mut self, next: &Catalog) {
        let tables = self.catalog.tables.values();
        let gone = tables.filter(|table| !next.tables.contains_key(&table.name));
        let mut dropped: BTreeSet<TableId> = gone.map(|table| table.id).collect();
        if dropped.is_empty() {
            return;
        }
        // A renamed table keeps its id.
        for table in next.tables.values() {
            dropped.remove(&table.id);
        }
        for table in dropped {
            self.sequences.remove(&table.0);
            self.holders.tables.remove(&table.0);
        }
    }

    fn check_registered(&self, incarnation: u64) -> Result<(), Rejected> {
        let found = self.incarnations.get(&incarnation).map(|_| ());
        found.ok_or_else(|| Rejected::Missing(format!("incarnation {incarnation}")))
    }

    pub(crate) fn claim_sequence(
        &mut self,
        claim: &SequenceClaim,
    ) -> Result<SequenceGrant, Rejected> {
        self.check_registered(claim.incarnation)?;
        let is_registered = |i: &u64| self.incarnations.contains_key(i);
        let all = &mut self.holders;
        all.settled = all.settled.max(claim.settled.min(all.generation));
        if let Some(holder) = claim.unreachable.filter(is_registered) {
            all.revoke(holder);
        }
        let h = all.tables.entry(claim.table.0).or_default();
        h.proxies.retain(is_registered);
        h.joins += u64::from(h.proxies.insert(claim.incarnation));
        if claim.ordered && (h.is_revoked || !is_registered(&h.holder)) {
            h.term += u64::from(h.holder != claim.incarnation);
            h.holder = claim.incarnation;
            h.is_revoked = false;
        }
        let h = h.clone();
        let holder = claim.ordered.then_some(h.holder);
        let generates = holder.is_none_or(|holder| holder == claim.incarnation);
        let count = if generates {
            claim.block
        } else {
            claim.reserve
        };
        let ids = self.lease_ids(claim.table, claim.at_least, count);
        Ok(SequenceGrant {
            holder,
            term: h.term,
            floor: h.floor,
            leased: LeasedIds {
                next: ids.end,
                proxies: h.proxies,
                joins: h.joins,
            },
            ids,
            generation: self.holders.generation,
            settled: self.holders.settled,
        })
    }

    /// Takes back the unused blocks of a proxy that shuts down, if nothing was leased after them.
    pub(crate) fn return_ids(
        &mut self,
        incarnation: u64,
        unused: &[(TableId, Range<u64>)],
    ) -> Result<(), Rejected> {
        // Once the proxy has left, nobody tells it about explicit ids in its blocks.
        self.check_registered(incarnation)?;
        for (table, ids) in unused {
            let floor = self.holders.tables.get(&table.0).map_or(0, |h| h.floor);
            if let Some(next) = self.sequences.get_mut(&table.0).filter(|n| **n == ids.end) {
                *next = ids.start.max(floor).min(ids.end);
            }
        }
        Ok(())
    }
}
