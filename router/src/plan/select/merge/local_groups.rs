//! GROUP BY on the sharding key: each group lies on one shard, so groups are merged like ordinary rows,
//! whatever their aggregates. The same holds for DISTINCT if the key is selected.

use super::Merge;
use super::planner::MergePlanner;

impl MergePlanner<'_, '_> {
    /// Plans the merge in ORDER BY order, or else in group order, as a single server returns them.
    pub(super) fn whole_groups(mut self) -> Option<Merge> {
        let is_distinct = self.block.is_distinct();
        let shard_local = self.a.shard_local.filter(|b| b.has_whole_groups)?;
        if !is_distinct && self.block.group_by.is_empty() {
            return None;
        }
        let is_sorted = !self.query.order_by.is_empty();
        if is_distinct && !is_sorted && !self.block.group_by.is_empty() {
            // Rows arrive in group order, for which no hidden columns may be added.
            return None;
        }
        self.has_whole_groups = is_sorted && shard_local.has_whole_groups;
        let last_item = self.read_items()?;
        let (keys, sort) = if is_sorted || is_distinct {
            (self.order_keys()?, Vec::new())
        } else {
            let groups = self.groups()?;
            let sort = groups.iter().map(|g| (g.tokens, false)).collect();
            let keys = groups.into_iter().map(|g| g.key);
            (keys.collect(), sort)
        };
        // Rows that differ only in a hidden column would both be returned.
        let is_exact = !is_distinct || self.hidden.is_empty();
        is_exact.then(|| self.rows(last_item, keys, sort))?
    }
}
