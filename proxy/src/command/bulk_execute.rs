//! COM_STMT_BULK_EXECUTE: executes a prepared statement for many parameter rows, atomically.

use super::execute::{current_plan, in_statement_database, param_types, run_bound};
use super::malformed::malformed_execute;
use crate::cached_plan::CachedPlan;
use crate::exec;
use crate::exec::Run;
use crate::exec::backend::bound_statement::{BoundStatement, statement_key};
use crate::exec::backend::leased;
use crate::exec::backend::request::{Bulk, Request};
use crate::exec::session_state::prepare_context;
use crate::exec::transaction::atomic_statement::run_atomically;
use crate::exec::transaction::cross_shard_write::add_info;
use crate::exec::transaction::read_isolation;
use crate::session::diagnostics::Diagnostics;
use crate::session::outcome::{Conditions, Path};
use crate::session::prepared_statements::ClientStatement;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use catalog::{Capability, ShardId};
use errors::PrepareError;
use router::{Access, Plan, Target};
use smallvec::SmallVec;
use sql::Statement;
use std::rc::Rc;
use txn::undo::policy::is_set_up_ahead;
use wire::Reader;
use wire::command::bulk_execute::{BulkError, BulkExecute, next_row};
use wire::reply::OkPacket;

/// Savepoint that makes the command atomic inside a client's transaction.
const SAVEPOINT: &str = "__shardwright_bulk";

/// Executes a statement once for each row of parameters.
pub(super) async fn run(session: &mut Session, body: &[u8]) -> ExecResult {
    let id = wire::command::execute::statement_id(body).map_err(malformed_execute)?;
    let statement = session
        .client
        .statements
        .get(id, "mysqld_stmt_bulk_execute")?;
    session.io.expect_results(statement.sent_columns.as_ref());
    prepare_context::with_prepare_settings(
        session,
        &statement.text,
        &statement.settings,
        async |session| execute(session, &statement, body).await,
    )
    .await
}

async fn execute(session: &mut Session, statement: &ClientStatement, body: &[u8]) -> ExecResult {
    let bulk = BulkExecute::decode(body, statement.params).map_err(malformed_execute)?;
    let types = param_types(statement, bulk.types)?;
    in_statement_database(session, statement, async |session, run| {
        let Run { plan, catalog, .. } = run;
        let is_outdated =
            session.meets_read_lock(plan, catalog) && session.admit_write(plan, catalog).await?;
        session.branches.note_epoch(catalog.epoch);
        let is_open = match &plan.resharding {
            _ if is_outdated => false,
            Some(state) => exec::dispatch::cutover_buffer::may_proceed(session, state, plan)?,
            None => true,
        };
        // MariaDB adds the rows that the undo triggers change to the affected rows of a whole command.
        let stays_whole = !is_set_up_ahead(catalog, session.worker.flavor.get())
            || statement.columns > 0
            || !can_split(&types, bulk.rows);
        // During a resharding cutover, each row is buffered like a separate statement.
        match fixed_write_shard(plan).filter(|shard| {
            is_open && stays_whole && catalog.shard_has(*shard, Capability::NativeSql)
        }) {
            Some(shard) => on_one_shard(session, shard, statement, types, bulk.rows, run).await,
            None => row_by_row(session, statement, plan, &types, bulk.rows).await,
        }
    })
    .await
}

/// Returns false if a row is malformed, or has a DEFAULT or IGNORE indicator.
fn can_split(types: &[u8], rows: &[u8]) -> bool {
    let mut rows = Reader::new(rows);
    std::iter::from_fn(|| next_row(&mut rows, types).transpose()).all(|row| row.is_ok())
}

/// Returns the shard that can take the whole command unchanged, regardless of the parameter values.
fn fixed_write_shard(plan: &CachedPlan) -> Option<ShardId> {
    match &plan.plan {
        Plan::Query(f) if f.access == Access::Write && !plan.flags.uses_session_values() => {
            match f.target {
                Target::Fixed(shard) if f.pin.is_none() && !plan.flags.needs_text_protocol => {
                    Some(shard)
                }
                _ => None,
            }
        }
        _ => None,
    }
}

async fn on_one_shard(
    session: &mut Session,
    shard: ShardId,
    statement: &ClientStatement,
    types: Vec<u8>,
    rows: &[u8],
    run: Run<'_>,
) -> ExecResult {
    exec::session_state::inexact_account::refresh(session).await;
    session
        .client
        .authorize(run.catalog, &run.plan.privileges)?;
    exec::dispatch::admission::check_safe_update(&session.worker, &run.plan.changes)?;
    exec::dispatch::admission::admit(&session.worker, &mut session.client, run)?;
    let _using = run.track_catalog_use(&session.worker, &session.client);
    let request = Request::Bulk(Rc::new(Bulk {
        key: statement_key(
            &session.worker,
            &session.client,
            &statement.text,
            statement.database.on_servers(),
        ),
        text: statement.text.clone(),
        types,
        rows: rows.to_vec(),
    }));
    let s = &mut **session.with_write_set(run.plan.changes.clone());
    let write = async |session: &mut Session| leased::write(session, shard, &request, run).await;
    read_isolation::run_wrapped(s, run, write).await
}

/// Totals over all executions of the command.
#[derive(Default)]
struct BulkTotals {
    rows: u64,
    affected: u64,
    duplicates: u64,
    /// The first generated id.
    generated_id: Option<u64>,
    /// The id of the last row, which a server reports if it generated none.
    last_id: u64,
    warnings: u16,
    info: Vec<u8>,
    diagnostics: Diagnostics,
    shards: SmallVec<[ShardId; 2]>,
}

async fn row_by_row(
    session: &mut Session,
    statement: &ClientStatement,
    plan: &CachedPlan,
    types: &[u8],
    rows: &[u8],
) -> ExecResult {
    let changes = matches!(
        plan.statement,
        Statement::Insert(_) | Statement::Update | Statement::Delete
    );
    if !changes {
        return Err(PrepareError::NotInBulk.into());
    }
    if statement.columns > 0 {
        return Err(PrepareError::CrossShardBulk.into());
    }
    let rows = async |session: &mut Session| execute_rows(session, statement, types, rows).await;
    let sum = run_atomically(session, SAVEPOINT, rows).await?;
    Ok(respond(session, sum, plan))
}

async fn execute_rows(
    session: &mut Session,
    statement: &ClientStatement,
    types: &[u8],
    rows: &[u8],
) -> Result<BulkTotals, ExecError> {
    let mut sum = BulkTotals::default();
    let mut rows = Reader::new(rows);
    loop {
        let row = next_row(&mut rows, types).map_err(|e| match e {
            BulkError::Indicator => PrepareError::CrossShardBulk.into(),
            BulkError::Malformed(m) => malformed_execute(m),
        })?;
        let Some(row) = row else { return Ok(sum) };
        // The table may have been resharded since the previous row.
        let catalog = session.worker.catalog();
        let plan = current_plan(&session.worker, &session.client, statement, &catalog);
        let (nulls, types, values) = row.into_parts();
        let bound = BoundStatement::new(statement.text.clone(), &nulls, types, &values, Vec::new());
        let mut bound = bound.map_err(malformed_execute)?;
        bound.key = statement_key(
            &session.worker,
            &session.client,
            &statement.text,
            statement.database.on_servers(),
        );
        let run = Run::new(&statement.text, &statement.lexed, &plan, &catalog);
        let done = run_bound(session, run, &bound).await;
        let done = session.branches.finish_statement(done).await;
        sum.add(done?.into_result()?);
    }
}

impl BulkTotals {
    fn add(&mut self, outcome: Outcome) {
        let ok = outcome.ok.unwrap_or_default();
        self.rows += 1;
        self.affected += ok.affected_rows;
        self.duplicates += u64::from(ok.affected_rows != 1);
        self.info = add_info(&self.info, &ok.info);
        self.generated_id = self.generated_id.or(outcome.insert_id);
        self.last_id = ok.last_insert_id;
        match outcome.conditions {
            Conditions::Known(d) => {
                self.warnings = self.warnings.saturating_add(d.count() as u16);
                self.diagnostics.add(*d);
            }
            Conditions::Unfetched(n) => self.warnings = self.warnings.saturating_add(n),
            Conditions::Unchanged | Conditions::Cleared => {}
        }
        for shard in outcome.shards {
            if !self.shards.contains(&shard) {
                self.shards.push(shard);
            }
        }
    }
}

fn respond(session: &mut Session, sum: BulkTotals, plan: &CachedPlan) -> Outcome {
    let info = if matches!(plan.statement, Statement::Insert(_)) && sum.rows > 1 {
        let rows = sum.rows;
        let duplicates = sum.duplicates;
        let warnings = sum.warnings;
        format!("Records: {rows}  Duplicates: {duplicates}  Warnings: {warnings}").into_bytes()
    } else {
        sum.info
    };
    let ok = OkPacket {
        affected_rows: sum.affected,
        last_insert_id: sum.generated_id.unwrap_or(sum.last_id),
        warnings: sum.warnings,
        info,
        ..Default::default()
    };
    Outcome {
        path: Path::MultiShard,
        insert_id: sum.generated_id,
        conditions: sum.diagnostics.into(),
        shards: sum.shards,
        ..session.ok_with(ok, 0)
    }
}
