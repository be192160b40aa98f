//! Searched UPDATE and DELETE on a reference table. Under READ COMMITTED each shard could match different
//! rows, so the statement runs as a staged write at that level.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::read_dependencies::changes_one_row;
use crate::plan::query_plan::CrossShardPlan;
use crate::plan::{Planner, QueryPlan, Target};
use catalog::Table;
use errors::WriteError;

impl Planner<'_> {
    /// Adds the staged alternative to a write that runs on every shard, unless it selects one row by key.
    pub(super) fn with_staged_search(
        self,
        query: QueryPlan,
        analysis: Option<&Analysis<'_>>,
    ) -> QueryPlan {
        let is_everywhere = matches!(query.target, Target::AllShards);
        match self.names.tables.first() {
            Some(table) if is_everywhere && !changes_one_row(table, self.text, self.tokens) => {
                let why = "without gap locks, each shard could match different rows";
                let cross_shard = self
                    .change_plan(Vec::new(), analysis, why)
                    .unwrap_or_else(|_| CrossShardPlan::refused(searched_write_refusal(table)));
                let cross_shard = Some(Box::new(cross_shard));
                QueryPlan {
                    cross_shard,
                    ..query
                }
            }
            _ => query,
        }
    }
}

/// The refusal for a searched write that cannot be staged.
pub(in crate::plan) fn searched_write_refusal(table: &Table) -> Refusal {
    let table = table.name.to_string();
    WriteError::ReferenceReadCommitted { table }.into()
}
