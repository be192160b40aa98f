//! An UPDATE that assigns an AUTO_INCREMENT column must raise the table's sequence. Otherwise the id would be
//! generated again, and a REPLACE or an upsert would overwrite the row.

use super::KeyTracking;
use crate::analyze::Analysis;
use crate::analyze::block::BlockKind;
use crate::analyze::condition::source;
use crate::analyze::dml::changed_columns;
use crate::analyze::views::updatable::UpdatableView;
use crate::parse::value_source::ValueSource;
use crate::plan::query_plan::CrossShardPlan;
use crate::plan::routing::lookup::values_of;
use crate::plan::routing::query_planner::keyed;
use crate::plan::{Plan, Planner};
use catalog::{Placement, SameName, Table};
use std::sync::Arc;

/// A literal or parameter that an UPDATE assigns to an AUTO_INCREMENT column.
#[derive(Debug, Clone)]
pub struct AssignedId {
    /// The updated table.
    pub table: Arc<Table>,
    pub(crate) value: ValueSource,
    /// The ids that the conditions select, if they list any. ORMs assign a row its own id.
    pub(crate) selected: Vec<ValueSource>,
}

impl Planner<'_> {
    /// Adds the ids that an UPDATE assigns to its plan, or stages it if only a server can compute them.
    pub(crate) fn with_assigned_ids(self, mut plan: Plan, analysis: Option<&Analysis<'_>>) -> Plan {
        let (Plan::Query(query), Some(analysis)) = (&mut plan, analysis) else {
            return plan;
        };
        if let Some(ids) = self.assigned_ids(analysis, None) {
            query.assigned_ids = ids;
            return plan;
        }
        let cross_shard = query.cross_shard.get_or_insert_with(|| {
            let why = "it computes a value for an AUTO_INCREMENT column";
            let staged = self.change_plan(keyed(analysis), Some(analysis), why);
            Box::new(staged.unwrap_or_else(CrossShardPlan::refused))
        });
        cross_shard.tracking = Some(KeyTracking::Staged);
        plan
    }

    /// The ids that are assigned, directly or through `view`; `None` if one is an expression.
    pub(in crate::plan) fn assigned_ids(
        self,
        analysis: &Analysis<'_>,
        view: Option<&UpdatableView>,
    ) -> Option<Vec<AssignedId>> {
        let mut ids = Vec::new();
        let Some(block) = analysis.blocks.first() else {
            return Some(ids);
        };
        let BlockKind::Update(update) = block.kind else {
            return Some(ids);
        };
        let changed = changed_columns(update);
        let targets = view.map_or_else(
            || self.targets(Some(analysis)),
            |view| vec![view.table.clone()],
        );
        for table in targets {
            let name = untracked_id(&table).and_then(|id| match view {
                Some(view) => view.name_of(id),
                None => Some(id.to_string()),
            });
            let Some(id) = name.as_deref() else {
                continue;
            };
            let is_id = |name: &String| name.is_name(id) && changed.contains(name);
            for assignment in &block.assignments {
                let value = assignment.value.expr;
                if !assignment
                    .column
                    .last()
                    .is_some_and(|name| is_id(&name.value))
                    || keeps_id(value, id)
                {
                    continue;
                }
                let mut conditions = block
                    .conditions
                    .iter()
                    .filter(|_| block.instances.len() == 1);
                let selected = conditions.find_map(|condition| values_of(analysis, condition, id));
                ids.push(AssignedId {
                    table: table.clone(),
                    value: source(analysis.tokens, value)?,
                    selected: selected.unwrap_or_default(),
                });
            }
        }
        Some(ids)
    }
}

/// True for `LAST_INSERT_ID(id)`, with which a statement reports the row that it has claimed.
fn keeps_id(value: &sqlparser::ast::Expr, id: &str) -> bool {
    let text = value.to_string().replace('`', "");
    text.eq_ignore_ascii_case(&format!("LAST_INSERT_ID({id})"))
}

/// The column for which the proxies generate ids, unless key tracking reserves its new values.
fn untracked_id(table: &Table) -> Option<&str> {
    let is_distributed = matches!(
        table.placement,
        Placement::Sharded(_) | Placement::Reference
    );
    let id = table.auto_increment.as_ref()?;
    (is_distributed && table.sequence_key().is_none()).then_some(&id.column)
}
