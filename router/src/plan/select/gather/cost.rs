//! Predicts the rows that a gather copies, from the shards' estimates for each table.

use super::{GatherRoute, GatherTable};

/// The shards' row estimates for one table of a gather.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RowEstimate {
    /// All rows.
    pub total: u64,
    /// The rows that pass the pushed-down predicates.
    pub rows: u64,
}

impl GatherRoute {
    /// The rows copied for each table if only those in `is_copied` are gathered. As in the fetch schedule,
    /// the smallest table is read first, and up to `keys_max` of its values reduce the tables joined to it.
    pub(in crate::plan::select) fn copied_rows(
        &self,
        estimates: &[RowEstimate],
        keys_max: u64,
        is_copied: impl Fn(&GatherTable) -> bool,
    ) -> Vec<u64> {
        let tables = self.tables.iter().zip(estimates);
        let mut rows =
            Vec::from_iter(tables.map(|(t, e)| if is_copied(&t.table) { e.rows } else { 0 }));
        let mut pending =
            Vec::from_iter((0..rows.len()).filter(|n| is_copied(&self.tables[*n].table)));
        while let Some(at) = (0..pending.len()).min_by_key(|at| rows[pending[*at]]) {
            let from = pending.remove(at);
            let (keys, total) = (rows[from], estimates[from].total.max(1));
            let serves = |i| {
                self.tables[from]
                    .fetches
                    .iter()
                    .any(|f| f.serves.contains(&i))
            };
            for &to in pending.iter().filter(|_| keys <= keys_max) {
                let mut fetches = self.tables[to].fetches.iter();
                if fetches.all(|f| f.links.iter().any(|link| serves(link.from.0))) {
                    // Each key matches its share of the rows, but at least one.
                    let share = rows[to].saturating_mul(keys) / total;
                    rows[to] = rows[to].min(share.max(keys));
                }
            }
        }
        rows
    }
}
