//! Tracks which catalog epoch each statement of a worker uses, for which tables, and since when. DDL waits
//! for the statements on older epochs (`peers::Peers::wait_for_epoch`).
//!
//! Registering a statement takes a slot in a list. Nothing is allocated once the list has reached its peak
//! size, and nothing is locked, since only this thread accesses it.

use peers::call::epochs::StaleStatement;
use router::IdentifierSet;
use std::cell::RefCell;
use std::rc::Rc;

/// A running statement, an open cursor, or a transaction's claim on tables that are being resharded.
#[derive(Debug)]
struct Use {
    epoch: u64,
    session: u32,
    since_ms: u64,
    mentions: Rc<IdentifierSet>,
}

#[derive(Debug, Default)]
struct Slots {
    /// `None` for a free slot.
    all: Vec<Option<Use>>,
    free: Vec<usize>,
}

/// The epochs in use by a worker's statements.
#[derive(Debug, Default)]
pub(crate) struct EpochTracker(RefCell<Slots>);

/// Marks an epoch as in use until dropped.
#[derive(Debug)]
pub(crate) struct EpochGuard {
    list: Rc<EpochTracker>,
    slot: usize,
}

impl EpochTracker {
    /// Registers that a statement uses the catalog of `epoch`, until the returned guard is dropped.
    pub(crate) fn begin(
        self: &Rc<Self>,
        epoch: u64,
        session: u32,
        since_ms: u64,
        mentions: &Rc<IdentifierSet>,
    ) -> EpochGuard {
        let begun = Some(Use {
            epoch,
            session,
            since_ms,
            mentions: mentions.clone(),
        });
        let mut slots = self.0.borrow_mut();
        let slot = match slots.free.pop() {
            Some(slot) => {
                slots.all[slot] = begun;
                slot
            }
            None => {
                slots.all.push(begun);
                slots.all.len() - 1
            }
        };
        EpochGuard {
            list: self.clone(),
            slot,
        }
    }

    /// Lists the statements on epochs before `epoch` that match `concerns`, ignoring the session `except`.
    pub(crate) fn before(
        &self,
        epoch: u64,
        now_ms: u64,
        except: Option<u32>,
        concerns: impl Fn(&IdentifierSet) -> bool,
    ) -> Vec<StaleStatement> {
        let slots = self.0.borrow();
        let old = slots
            .all
            .iter()
            .flatten()
            .filter(|u| u.epoch < epoch && Some(u.session) != except && concerns(&u.mentions));
        old.map(|u| StaleStatement {
            session: u.session,
            epoch: u.epoch,
            for_ms: now_ms.saturating_sub(u.since_ms),
        })
        .collect()
    }
}

impl Drop for EpochGuard {
    fn drop(&mut self) {
        let mut slots = self.list.0.borrow_mut();
        if let Some(slot) = slots.all.get_mut(self.slot) {
            *slot = None;
            slots.free.push(self.slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sql::{Flavor, LexMode, Lexed};

    fn mentions(text: &str) -> Rc<IdentifierSet> {
        let flavor = Flavor::from_version("10.11.0-MariaDB");
        let lexed = Lexed::new(text.as_bytes(), LexMode::default(), flavor).unwrap();
        Rc::new(IdentifierSet::of(Some("d"), text.as_bytes(), &lexed.tokens))
    }

    #[test]
    fn old_statements_on_the_table_are_listed_until_they_end() {
        let list = Rc::new(EpochTracker::default());
        let orders = |m: &IdentifierSet| m.may_reference(&catalog::TableName::new("d", "orders"));
        let one = list.begin(6, 1, 100, &mentions("SELECT * FROM orders"));
        let _new = list.begin(7, 2, 200, &mentions("SELECT * FROM orders"));
        let _other = list.begin(6, 3, 200, &mentions("SELECT * FROM users"));
        let found = list.before(7, 1_100, None, orders);
        let expected = StaleStatement {
            session: 1,
            epoch: 6,
            for_ms: 1_000,
        };
        assert_eq!(found, [expected]);
        assert!(list.before(7, 1_100, Some(1), orders).is_empty());
        assert!(list.before(6, 1_100, None, orders).is_empty());
        drop(one);
        assert!(list.before(7, 1_100, None, orders).is_empty());
    }

    #[test]
    fn slots_are_reused() {
        let list = Rc::new(EpochTracker::default());
        let m = mentions("SELECT 1");
        let first = list.begin(1, 1, 0, &m);
        let second = list.begin(1, 2, 0, &m);
        drop(first);
        let _third = list.begin(1, 3, 0, &m);
        assert_eq!(list.0.borrow().all.len(), 2);
        drop(second);
        assert_eq!(Rc::strong_count(&m), 2);
    }
}
