//! Staged UPDATEs of tables with triggers. Triggers fire for every row that matches, changed or not, and only
//! an UPDATE fires the right ones. So the statement marks the rows that it matches in the staging table, and
//! each of them is then updated on its shard with the values of the assigned columns.

use super::StagedWrite;
use crate::analyze::Analysis;
use crate::analyze::block::BlockKind;
use crate::analyze::dml::{changed_columns, changed_instances};
use crate::plan::Planner;
use catalog::definition::Column;
use catalog::{SameName, Table};
use sql::Token;
use sql::ident::quote_qualified;

/// The column of a staging table that is set in the rows that the statement has matched.
pub const MATCHED_COLUMN: &str = "__shardwright_matched";

/// How an UPDATE is applied so that the triggers of its table fire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TriggeredUpdate {
    /// The assigned columns.
    pub columns: Vec<String>,
    /// The last token of SET.
    after_token: usize,
    /// The assignment that marks a row, preceded by a comma.
    mark: String,
}

impl TriggeredUpdate {
    /// The statement with the assignment that marks the rows.
    pub fn with_mark(&self, text: &[u8], tokens: &[Token]) -> Option<Vec<u8>> {
        let (head, tail) = text.split_at_checked(tokens.get(self.after_token)?.end as usize)?;
        Some([head, self.mark.as_bytes(), tail].concat())
    }
}

impl Planner<'_> {
    /// Plans an UPDATE of one table with triggers; `None` if it has none, or if the update may change a key.
    pub(super) fn triggered_update(
        self,
        analysis: &Analysis<'_>,
        staged: &StagedWrite,
    ) -> Option<TriggeredUpdate> {
        let block = analysis.blocks.first()?;
        let (BlockKind::Update(update), [instance]) =
            (block.kind, &changed_instances(analysis)?[..])
        else {
            return None;
        };
        let table = instance.table()?;
        let definition = &table.definition;
        let fires = definition
            .triggers
            .iter()
            .any(|t| t.event.ends_with("UPDATE"))
            || definition.has_before_insert_trigger();
        let changed = changed_columns(update);
        let may_change = |column: &&Column| {
            changed.iter().any(|name| name.is_name(&column.name))
                || changes_implicitly(table, column)
        };
        let keeps_keys = definition
            .columns
            .iter()
            .filter(may_change)
            .all(|column| !is_in_key(table, column));
        let is_plain = !staged.ignores
            && !staged.returning
            && block.order_by.is_empty()
            && instance.label.is_ascii()
            && !analysis.calls.iter().any(|call| call.is_full_text());
        if !(fires
            && keeps_keys
            && is_plain
            && staged.targets.len() == 1
            && self.triggers_allow_write_by_key(table))
        {
            return None;
        }
        let is_assigned = |column: &&Column| {
            let mut names = block.assignments.iter().filter_map(|set| set.column.last());
            column.generated.is_none() && names.any(|name| name.value.is_name(&column.name))
        };
        let columns = Vec::from_iter(
            definition
                .columns
                .iter()
                .filter(is_assigned)
                .map(|c| c.name.clone()),
        );
        (!columns.is_empty()).then_some(TriggeredUpdate {
            columns,
            after_token: block.clauses?.set?.content.end.checked_sub(1)? as usize,
            mark: format!(
                ", {} = TRUE ",
                quote_qualified(&instance.label, MATCHED_COLUMN)
            ),
        })
    }
}

/// True if an UPDATE may change a column without assigning it.
pub(in crate::plan::dml) fn changes_implicitly(table: &Table, column: &Column) -> bool {
    let triggers = table.definition.triggers.iter();
    let on_update = triggers.filter(|t| t.event.ends_with("UPDATE"));
    let mut set = on_update.flat_map(|t| &t.analysis).flat_map(|a| &a.sets);
    column.on_update.is_some()
        || column.generated.is_some()
        || set.any(|name| name.is_name(&column.name))
}

/// True for a column that locates a row, or whose values the proxy keeps unique.
fn is_in_key(table: &Table, column: &Column) -> bool {
    let name = &column.name;
    let mut keys = table.definition.unique_keys.iter();
    column.auto_increment
        || table.is_globally_unique_column(name)
        || table
            .sharding()
            .is_some_and(|sharding| sharding.key_index(name).is_some())
        || keys.any(|key| {
            key.name == "PRIMARY" && key.part_names().iter().any(|part| part.is_name(name))
        })
}
