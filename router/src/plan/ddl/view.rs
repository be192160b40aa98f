//! Classifies a new view by the plan of its query, and chooses its shards.

use crate::Refusal;
use crate::analyze::context::PlanContext;
use crate::analyze::program::Program;
use crate::analyze::table_references::{CommonPlacement, ReferencedTables, referenced_tables};
use crate::analyze::views;
use crate::parse::statement_flags::StatementFlags;
use crate::plan::query_plan::Target;
use crate::plan::{Plan, PlannedStatement, no_shards};
use catalog::{Capability, Catalog, Placement, ShardId, Table, TableDefinition, TableName};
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

/// Where a new view is created.
#[derive(Debug, Clone)]
pub struct ViewLocation {
    /// The shards that get the view.
    pub shards: Vec<ShardId>,
    /// How the view's rows are distributed; `None` if one shard has all its tables.
    pub rows: Option<ViewRows>,
}

impl ViewLocation {
    /// Locates the view `name`, or returns why the cluster cannot have it. `program` has the tokens of
    /// `query`.
    pub fn of(
        ctx: PlanContext<'_>,
        name: &TableName,
        program: Program<'_>,
        query: &[u8],
    ) -> Result<Self, Refusal> {
        let PlanContext {
            catalog, database, ..
        } = ctx;
        let Program { text, tokens } = program;
        let names = referenced_tables(catalog, database, text, tokens);
        if names.information_schema {
            return Err(DdlError::InformationSchemaInDdl { what: "a view" }.into());
        }
        let flags = StatementFlags::of(text, tokens);
        let of_connection = flags.named_locks || flags.last_insert_id;
        if of_connection || flags.session_values {
            return Err(DdlError::SessionFunctionInView.into());
        }
        program.check_locks(catalog, database)?;
        let default_shard = catalog.default_shard(Some(&name.database));
        let default_shard = default_shard.ok_or_else(no_shards)?;
        let one = |shard| ViewLocation {
            shards: vec![shard],
            rows: None,
        };
        // PostgreSQL has no views of the cluster, so the dialect shard computes this one by a gather.
        let is_adapted = |t: &Arc<Table>| {
            t.placement != Placement::Reference
                && !catalog.placement_has(&t.placement, Capability::StoredObjects)
        };
        match names.common_placement() {
            _ if names.tables.iter().any(is_adapted) => {
                let shard = shard_of_unsharded_tables(catalog, &names)?
                    .or(catalog.dialect_shard().map(|s| s.id));
                return Ok(ViewLocation {
                    shards: Vec::from_iter(shard),
                    rows: Some(ViewRows::Gathered),
                });
            }
            CommonPlacement::OneShard(shard) => return Ok(one(shard)),
            CommonPlacement::NoTables => return Ok(one(default_shard)),
            CommonPlacement::Reference | CommonPlacement::Sharded(_) => {}
            CommonPlacement::DifferentShards(t, _) => {
                let table = t.to_string();
                return Err(DdlError::UnsupportedView { table }.into());
            }
        }
        let rows = ViewRows::of(ctx, query)?;
        let shards = match rows {
            ViewRows::Sharded(_) | ViewRows::Reference => {
                catalog.shards_with(Capability::StoredObjects)
            }
            // The view can only be created on a server that has all its tables.
            ViewRows::Gathered => {
                vec![shard_of_unsharded_tables(catalog, &names)?.unwrap_or(default_shard)]
            }
        };
        Ok(ViewLocation {
            shards,
            rows: Some(rows),
        })
    }

    /// Returns the view's placement, given the first of its shards and its definition there.
    pub fn placement(
        &self,
        ctx: PlanContext<'_>,
        shard: ShardId,
        definition: &TableDefinition,
    ) -> Placement {
        match &self.rows {
            Some(ViewRows::Reference) => Placement::Reference,
            Some(ViewRows::Sharded(like)) => match views::sharding(ctx, definition, like) {
                Some(sharding) => Placement::Sharded(Box::new(sharding)),
                None => Placement::View(shard),
            },
            Some(ViewRows::Gathered) | None => Placement::View(shard),
        }
    }
}

/// Returns the shard of the unsharded tables in `names`, if any; fails if they are on different shards.
fn shard_of_unsharded_tables(
    catalog: &Catalog,
    names: &ReferencedTables,
) -> Result<Option<ShardId>, Refusal> {
    let mut found: Option<(ShardId, &TableName)> = None;
    for t in &names.tables {
        let (Placement::Single(shard) | Placement::View(shard)) = t.placement else {
            continue;
        };
        let shard = catalog.describing_shard(shard);
        match found {
            Some((other, name)) if other != shard => {
                let table = name.to_string();
                return Err(DdlError::UnsupportedView { table }.into());
            }
            _ => found = Some((shard, &t.name)),
        }
    }
    Ok(found.map(|h| h.0))
}
