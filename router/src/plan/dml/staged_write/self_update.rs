//! An UPDATE that changes one table through two references, as in a transfer between two of its rows. MySQL
//! opens a temporary table only once, so the second reference changes a duplicate of the staging table. The
//! changes of both are then applied, which is exact as long as they concern different rows.

use super::ROW_COLUMN;
use crate::analyze::Analysis;
use crate::analyze::block::BlockKind;
use crate::analyze::dml::{changed_columns, changed_instances};
use crate::plan::Planner;
use crate::plan::select::sql_template::SqlTemplate;
use sql::ident::quote_qualified;

/// The plan for the two references.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SelfUpdate {
    /// The query that returns a row if both references match one row.
    pub(crate) overlap: SqlTemplate,
}

impl Planner<'_> {
    /// Plans such an UPDATE; `None` for any other, and for one that a server would reject or not repeat.
    pub(super) fn self_update(self, analysis: &Analysis<'_>) -> Option<SelfUpdate> {
        let block = analysis
            .blocks
            .first()
            .filter(|_| !self.ctx.flavor.mariadb)?;
        let (BlockKind::Update(update), [first, second]) =
            (block.kind, &changed_instances(analysis)?[..])
        else {
            return None;
        };
        let table = first
            .table()
            .filter(|table| Some(*table) == second.table())?;
        let primary = table.definition.whole_primary_key()?;
        let changes_primary = changed_columns(update)
            .iter()
            .any(|column| primary.has(column));
        let is_repeatable =
            !self.needs_session() && !self.flags.non_deterministic && !self.flags.stored_code;
        if changes_primary || !is_repeatable || !first.label.is_ascii() || !second.label.is_ascii()
        {
            return None;
        }
        let clauses = block.clauses?;
        let [first_row, second_row] =
            [first, second].map(|instance| quote_qualified(&instance.label, ROW_COLUMN));
        let mut overlap = SqlTemplate::default()
            .text("SELECT 1 FROM (SELECT 0 AS __shardwright_side UNION ALL SELECT 1) ")
            .text("AS __shardwright_sides, ")
            .excerpt(clauses.items?.content);
        if let Some(conditions) = clauses.conditions {
            overlap = overlap.text(" ").excerpt(conditions.whole);
        }
        let overlap = overlap.text(format!(
            " GROUP BY IF(__shardwright_side, {first_row}, {second_row}) \
             HAVING MIN(__shardwright_side) < MAX(__shardwright_side) LIMIT 1"
        ));
        Some(SelfUpdate { overlap })
    }
}
