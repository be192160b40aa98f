//! Compares two versions of the catalog, so that what is derived from it can be updated table by table.

use catalog::{TableName, Tables};
use std::cmp::Ordering;
use std::sync::Arc;

/// Returns the names of the entries that were added, removed or replaced, even by an equal one.
pub(crate) fn changed_tables<'t>(old: &'t Tables, new: &'t Tables) -> Vec<&'t TableName> {
    let mut changed = Vec::new();
    if std::ptr::eq(old, new) {
        return changed;
    }
    let mut old = old.iter().peekable();
    let mut new = new.iter().peekable();
    while let Some(&(old_name, old_table)) = old.peek()
        && let Some(&(new_name, new_table)) = new.peek()
    {
        let mut order = Ordering::Equal;
        if !Arc::ptr_eq(old_table, new_table) {
            order = old_name.cmp(new_name);
            changed.push(std::cmp::min(old_name, new_name));
        }
        if order.is_le() {
            old.next();
        }
        if order.is_ge() {
            new.next();
        }
    }
    changed.extend(old.chain(new).map(|(name, _)| name));
    changed
}
