//! Pushes a statement's predicates on a materialized view down to the view's base tables, and reduces its
//! other tables by semi-joins, so that one row of a view does not cost all rows of its tables.

use super::fetch::TableUses;
use crate::analyze::instance::TableInstanceId;
use crate::analyze::predicate_pushdown::PushdownPredicate;
use crate::analyze::semi_join::{InstanceColumn, JoinKeyType};
use crate::analyze::{Analysis, views};
use crate::plan::Planner;
use catalog::{SameName, Table, TableId};
use std::collections::BTreeMap;

/// The instances of each view are numbered in a range of this size, after those of the statement.
const INSTANCES_MAX: usize = 1 << 16;

impl Planner<'_> {
    /// The rows that `view` needs of each base table; `None` if it needs all.
    pub(super) fn uses_through_view(
        self,
        analysis: &Analysis<'_>,
        view: &Table,
    ) -> Option<BTreeMap<TableId, TableUses>> {
        let [instance] = analysis.instances_of(view.id)[..] else {
            return None;
        };
        if !analysis.is_exactly_analyzed() || self.flags.locking || self.updates_or_deletes() {
            return None;
        }
        let predicates = analysis.pushdown_predicates(instance);
        views::analyzed(self.ctx, &view.definition, |inner| {
            let pushed = Vec::from_iter(
                predicates
                    .iter()
                    .filter_map(|p| on_base_table(p, view, inner)),
            );
            let tables = inner.instances.iter().filter_map(|i| i.table());
            if pushed.is_empty()
                || tables.clone().any(|t| t.is_view())
                || !inner.is_exactly_analyzed()
            {
                return None;
            }
            let of_instance = |i| {
                pushed
                    .iter()
                    .filter(|(own, _)| *own == i)
                    .map(|(_, p)| p.clone())
                    .collect()
            };
            let links = inner.semi_joins();
            let first = (instance + 1) * INSTANCES_MAX;
            let beyond_limit = true;
            let uses = tables.map(|table| {
                let uses = TableUses::of(inner, &links, table, beyond_limit)?;
                Some((table.id, uses.into_statement(first, of_instance)))
            });
            uses.collect()
        })
    }
}

/// Rewrites a predicate on columns of a view for the instance of its query that has all of them.
fn on_base_table(
    predicate: &PushdownPredicate,
    view: &Table,
    inner: &Analysis<'_>,
) -> Option<(TableInstanceId, PushdownPredicate)> {
    let block = inner.block_of(0)?;
    let mut pushed = predicate.clone();
    let mut instance = None;
    let is_grouped = !block.group_by.is_empty() || block.is_distinct();
    for (_, name) in &mut pushed.columns {
        let item = view
            .definition
            .columns
            .iter()
            .position(|c| c.name.is_name(name))?;
        let column = inner.base_column(block.value(item)?.plain_column()?)?;
        // The strings of one group may differ, as may their results for a predicate.
        let is_text = matches!(
            JoinKeyType::of(column.definition)?,
            JoinKeyType::Text | JoinKeyType::Ascii
        );
        let filtered = InstanceColumn {
            instance: column.instance,
            name: &column.definition.name,
        };
        let is_pushable = !(is_text && is_grouped)
            && *instance.get_or_insert(column.instance) == column.instance
            && inner.is_partitioned_by(0, filtered);
        is_pushable.then(|| name.clone_from(&column.definition.name))?;
    }
    Some((instance?, pushed))
}
