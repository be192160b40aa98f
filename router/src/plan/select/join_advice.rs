//! Finds a sharding key that would co-locate the tables of a cross-shard join.

use crate::analyze::Analysis;
use crate::analyze::semi_join::SemiJoin;

/// Returns the two tables of a join that is not co-located, and the change that would co-locate them.
pub(super) fn of(analysis: &Analysis<'_>) -> Option<(String, String)> {
    let advice = |link: &SemiJoin| {
        let (from, key) = &link.from;
        let (to, column) = &link.to;
        let like = analysis.instances[*from].table()?;
        let table = analysis.instances[*to].table()?;
        let is_key = |table: &catalog::Table, column: &str| {
            let sharding = table.sharding();
            sharding.is_some_and(|s| s.key.len() == 1 && s.key_index(column).is_some())
        };
        let group = |table: &catalog::Table| table.sharding().map(|s| s.group.id);
        let name = &table.name;
        let other = &like.name;
        let change = match (is_key(like, key), is_key(table, column)) {
            _ if table.id == like.id
                || [like, table]
                    .iter()
                    .any(|t| t.placement == catalog::Placement::Reference) =>
            {
                return None;
            }
            (true, true) if group(like) == group(table) => return None,
            (true, _) => format!("shard {name} by ({column}) with the same rule as {other}"),
            (false, true) => return None,
            (false, false) => {
                format!("shard {name} by ({column}) and {other} by ({key}) with the same rule")
            }
        };
        Some((format!("{name} and {other}"), change))
    };
    analysis.semi_joins().iter().find_map(advice)
}
