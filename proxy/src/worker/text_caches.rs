//! A worker's caches keyed by statement text: prepared statements, and the effects of SET statements.

use shard::Settings;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use wire::command::prepare::Prepared;

/// Maximum number of cached SET results.
const KNOWN_SETS_MAX: usize = 1_000;
/// Maximum total size of the numbered prepared statement texts.
const TEXT_BYTES_MAX: usize = 16 << 20;
/// Maximum number of prepared statements with cached column definitions.
const DEFINITIONS_MAX: usize = 4_000;
/// Maximum total size of that metadata. One statement can have 65,535 parameters.
const DEFINITION_BYTES_MAX: usize = 32 << 20;

/// The caches keyed by statement text.
#[derive(Default)]
pub(crate) struct TextCaches {
    /// The settings before and after a SET, by its text.
    known_sets: RefCell<HashMap<Box<[u8]>, Vec<[Rc<Settings>; 2]>>>,
    numbers: RefCell<HashMap<Rc<[u8]>, u64>>,
    bytes: Cell<usize>,
    last_number: Cell<u64>,
    definitions: RefCell<(u64, HashMap<u64, Rc<Prepared>>)>,
    definition_bytes: Cell<usize>,
}

impl TextCaches {
    /// Returns the number that identifies a statement text on shard connections. `key` includes the database
    /// and settings.
    pub(crate) fn number(&self, key: &[u8]) -> u64 {
        if let Some(n) = self.numbers.borrow().get(key) {
            return *n;
        }
        let n = self.last_number.get() + 1;
        self.last_number.set(n);
        let mut all = self.numbers.borrow_mut();
        let mut bytes = self.bytes.get() + key.len();
        if bytes > TEXT_BYTES_MAX {
            // Numbers are never reused, so eviction only causes another prepare.
            all.clear();
            bytes = key.len();
        }
        self.bytes.set(bytes);
        all.insert(key.into(), n);
        n
    }

    /// Returns the settings after a SET of literals, if a shard has already evaluated it for the same initial
    /// settings.
    pub(crate) fn cached_set(&self, before: &Rc<Settings>, text: &[u8]) -> Option<Rc<Settings>> {
        let all = self.known_sets.borrow();
        let mut known = all.get(text)?.iter();
        let [_, after] = known.find(|[b, _]| Rc::ptr_eq(b, before))?;
        Some(after.clone())
    }

    /// Caches the result of a SET. Both settings must be interned.
    pub(crate) fn cache_set(&self, before: Rc<Settings>, text: &[u8], after: Rc<Settings>) {
        let mut all = self.known_sets.borrow_mut();
        if all.values().map(Vec::len).sum::<usize>() >= KNOWN_SETS_MAX {
            all.clear();
        }
        all.entry(text.into()).or_default().push([before, after]);
    }

    /// Returns the cached metadata of a prepared statement for this catalog epoch.
    pub(crate) fn prepared_definitions(&self, epoch: u64, key: u64) -> Option<Rc<Prepared>> {
        let all = self.definitions.borrow();
        let current = (all.0 == epoch).then_some(&all.1)?;
        current.get(&key).cloned()
    }

    /// Caches the metadata that a shard returned for a prepared statement.
    pub(crate) fn cache_prepared_definitions(&self, epoch: u64, key: u64, prepared: &Prepared) {
        let mut all = self.definitions.borrow_mut();
        let packets = prepared.params.iter().chain(&prepared.columns);
        let added: usize = packets.map(|p| p.len() + size_of::<Vec<u8>>()).sum();
        let mut bytes = self.definition_bytes.get() + added;
        if all.0 != epoch || all.1.len() >= DEFINITIONS_MAX || bytes > DEFINITION_BYTES_MAX {
            *all = (epoch, HashMap::new());
            bytes = added;
        }
        self.definition_bytes.set(bytes);
        all.1.insert(key, Rc::new(prepared.clone()));
    }
}

/// Variable names with their values as evaluated by a server.
pub(crate) type Assigned = Rc<[(String, String)]>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_stable_and_never_reused() {
        let texts = TextCaches::default();
        let one = texts.number(b"SELECT 1");
        assert_eq!(texts.number(b"SELECT 1"), one);
        let long = vec![b'x'; TEXT_BYTES_MAX];
        let two = texts.number(&long);
        assert_ne!(two, one);
        assert_eq!(texts.numbers.borrow().len(), 1, "the first is forgotten");
        assert!(texts.number(b"SELECT 1") > two);
    }
}
