//! Statements that combine a client's temporary tables with rows of other shards.
//!
//! Such a statement is planned again, against a private catalog in which the temporary table is an unsharded
//! table of its shard. The usual operators then run it on the session's own connections.

use super::missing_object::missing_table;
use crate::cached_plan::CachedPlan;
use crate::exec::backend::leased;
use crate::exec::read::gather::source::run_steps;
use crate::exec::{Run, new_plan};
use crate::session::branch::Branch;
use crate::session::branches::Branches;
use crate::session::settings::UserVariables;
use crate::session::{ExecError, Session};
use catalog::{Catalog, ShardId, TableName};
use errors::ReadError;
use errors::number::ER_NO_SUCH_TABLE;
use router::Plan;
use router::parse::statement_flags::StoredCalls;
use router::plan::select::strategy::{Strategies, Strategy};
use router::plan::with_temporary_table;
use shard::{ServerConn, ShardError};
use std::rc::Rc;
use std::sync::Arc;
use wire::reply::ErrPacket;

/// The plan of one execution, and the private catalog for which it was made. It is not admitted again, so
/// the statement's write set never has a temporary table.
pub(super) struct TemporaryJoin {
    plan: Rc<CachedPlan>,
    catalog: Arc<Catalog>,
}

impl TemporaryJoin {
    /// Plans the statement with the table `name` and all further temporary tables that the planner asks for.
    /// Returns `None` if the session has no such table.
    pub(super) async fn plan(
        session: &mut Session,
        name: &TableName,
        run: Run<'_>,
    ) -> Result<Option<Self>, ExecError> {
        if !table_exists(session, name, run).await? {
            return Ok(None);
        }
        // A gather with named locks takes the session's connection away.
        let Some(owner) = owning_shard(&session.branches).filter(|_| !run.plan.flags.named_locks)
        else {
            let table = name.to_string();
            return Err(ReadError::CrossShardTemporary { table }.into());
        };
        session.client.statement.temporary_shard = Some(owner);
        let read = async |conn: &mut ServerConn| schema::read::temporary_columns(conn, name).await;
        let columns = run_steps(session, None, async |mut sources| {
            let conn = sources.conn(owner).await?;
            Ok(conn.ignoring_state_changes(read).await?)
        });
        let columns = columns.await?;
        let catalog = Arc::new(with_temporary_table(run.catalog, name, owner, columns));
        let plan = new_plan(
            &session.worker,
            &session.client,
            &catalog,
            run.text,
            run.lexed,
            StoredCalls::Unknown,
        );
        if plan.statement == sql::Statement::Update {
            // Only now is it known whose columns are assigned.
            session.client.authorize(&catalog, &plan.privileges)?;
        }
        if !plan.flags.changes_rows {
            // The other strategies describe or estimate a query on connections that lack the table.
            plan.unsupported
                .set(Strategies::ALL_BUT_GATHER.without(Strategy::Subqueries));
        }
        let join = Self { plan, catalog };
        match &join.plan.plan {
            Plan::Query(_) => Ok(Some(join)),
            Plan::Temporary(next) => {
                let planned =
                    Box::pin(Self::plan(session, &next.table, join.in_place_of(run))).await?;
                Ok(Some(planned.ok_or_else(|| next.refusal.clone())?))
            }
            Plan::Refuse(refusal) => Err(refusal.clone().into()),
            _ => Ok(None),
        }
    }

    /// Returns the same execution with this plan, which is a query plan.
    pub(super) fn in_place_of<'a>(&'a self, mut run: Run<'a>) -> Run<'a> {
        run.plan = &self.plan;
        run.catalog = &self.catalog;
        run
    }
}

/// Returns the table that `err` reports as missing, if the statement may be run again. Statements on one
/// shard's tables are routed without parsing, so the planner has not seen that name.
pub(super) fn missed_table(err: &ErrPacket, run: Run<'_>) -> Option<TableName> {
    // Stored code may have had effects before it failed.
    missing_table(err).filter(|_| !run.plan.flags.stored_code && !run.plan.tables.is_empty())
}

/// Returns the shard on which the session has, or may have, temporary tables.
pub(crate) fn owning_shard(branches: &Branches) -> Option<ShardId> {
    let find = |has: fn(&Branch) -> bool| branches.iter().find(|b| has(b));
    let known = find(|b| b.pins.temporary_tables);
    let found = known.or_else(|| find(|b| b.pins.stored_code));
    found.map(|b| b.shard)
}

/// Returns true if the session's connection has a table that the catalog lacks.
pub(super) async fn table_exists(
    session: &mut Session,
    name: &TableName,
    run: Run<'_>,
) -> Result<bool, ExecError> {
    let Some(owner) =
        owning_shard(&session.branches).filter(|_| !run.catalog.tables.contains_key(name))
    else {
        return Ok(false);
    };
    let table = name.quoted();
    let exists = async |conn: &mut ServerConn| {
        if run.catalog.jobs.values().any(|j| j.objects.contains(name)) {
            // A permanent table that a DDL job is still creating is readable there too.
            let create = conn.table_definition(&table).await?;
            return Ok(schema::show_create::is_temporary_table(&create));
        }
        conn.check_readable(&table).await.map(|()| true)
    };
    let acquiring = session.acquire_to_read(owner, UserVariables::Needed);
    acquiring.await?;
    match leased::run_command(session, owner, exists).await {
        Ok(exists) => Ok(exists),
        Err(ShardError::Server { err, .. }) if err.code == ER_NO_SUCH_TABLE => Ok(false),
        Err(error) => Err(session.branches.abort_unless_server(error).await),
    }
}
