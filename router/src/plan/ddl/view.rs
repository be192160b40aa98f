//! Classifies a new view by the plan of its query.

use crate::Refusal;
use crate::analyze::context::PlanContext;
use crate::plan::query_plan::Target;
use crate::plan::{Plan, PlannedStatement};
use catalog::Table;
use errors::DdlError;
use sql::Lexed;
use std::sync::Arc;

/// How the rows of a view's query are distributed.
#[derive(Debug, Clone)]
pub enum ViewRows {
    /// Sharded like this table.
    Sharded(Arc<Table>),
    /// Every shard has all rows.
    Reference,
    /// Computed by a gather from the rows of several shards.
    Gathered,
}

impl ViewRows {
    /// Classifies a view query whose tables are not all on one shard, or returns why it cannot be a view.
    pub fn of(ctx: PlanContext<'_>, query: &[u8]) -> Result<Self, Refusal> {
        let lexed = Lexed::new(query, ctx.mode, ctx.flavor).map_err(Refusal::syntax)?;
        let planned = PlannedStatement::of(ctx, query, &lexed);
        let table = planned.tables.first().map(ToString::to_string);
        let unsupported = || DdlError::UnsupportedView {
            table: table.unwrap_or_default(),
        };
        let f = match planned.plan {
            Plan::Query(f) if !f.flags.uses_session_values() => f,
            Plan::Temporary(t) => return Err(t.refusal),
            Plan::Refuse(refusal) => return Err(refusal),
            _ => return Err(unsupported().into()),
        };
        match (f.target, f.cross_shard) {
            // Each shard would compute a different UUID().
            (Target::Any, _) if f.flags.non_deterministic => Ok(Self::Gathered),
            (Target::Any, _) => Ok(Self::Reference),
            (
                Target::Keyed {
                    tables,
                    unsharded_on: None,
                    obstacle: None,
                    ..
                },
                _,
            ) => {
                let like = tables.into_iter().next().ok_or_else(unsupported)?;
                Ok(Self::Sharded(like.table))
            }
            (_, Some(cross_shard)) => cross_shard.gather.map(|_| Self::Gathered),
            _ => Err(unsupported().into()),
        }
    }
}
