//! Groups by the sharding key: no shard has rows of another's, so they are rows like others, whatever
//! functions make them. The same holds of different rows, if the key is selected.

use super::Merge;
use super::find::Finder;

impl Finder<'_, '_> {
    /// How to merge them: in the order that ORDER BY says, or else in that of the groups, as one server
    /// gives them.
    pub(super) fn whole_groups(mut self) -> Option<Merge> {
        let is_distinct = self.block.is_distinct();
        let by_key = self.a.by_key.filter(|b| b.has_whole_groups)?;
        if !is_distinct && self.block.group_by.is_empty() {
            return None;
        }
        let is_sorted = !self.query.order_by.is_empty();
        if is_distinct && !is_sorted && !self.block.group_by.is_empty() {
            // They come in the order of the groups, for which no columns may be added.
            return None;
        }
        self.has_whole_groups = is_sorted && by_key.has_whole_groups;
        let last_item = self.read_items()?;
        let (keys, sort) = match is_sorted || is_distinct {
            true => (self.order_keys()?, Vec::new()),
            false => {
                let groups = self.groups()?;
                let sort = groups.iter().map(|g| (g.tokens, false)).collect();
                let keys = groups.into_iter().map(|g| (g.key, false));
                (keys.collect(), sort)
            }
        };
        // Rows that differ in an added column alone would both be there.
        let is_exact = !is_distinct || self.hidden.is_empty();
        is_exact.then(|| self.rows(last_item, keys, sort))?
    }
}
