//! COM_STMT_BULK_EXECUTE: executes a prepared statement for many parameter rows, atomically.

use super::execute::{current_plan, in_statement_database, param_refs, param_types, run_bound};
use super::malformed::malformed_execute;
use crate::cached_plan::CachedPlan;
use crate::exec;
use crate::exec::Run;
use crate::exec::backend::bound_statement::{BoundStatement, statement_key};
use crate::exec::backend::leased;
use crate::exec::backend::request::{Bulk, Request};
use crate::exec::session_state::prepare_context;
use crate::exec::sink::client::ClientSink;
use crate::exec::transaction::control;
use crate::exec::transaction::cross_shard_write::add_info;
use crate::session::diagnostics::Diagnostics;
use crate::session::outcome::{Conditions, Path};
use crate::session::prepared_statements::ClientStatement;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use catalog::{Catalog, ShardId};
use errors::PrepareError;
use router::{Access, Plan, Target};
use smallvec::SmallVec;
use sql::Statement;
use std::rc::Rc;
use std::sync::Arc;
use txn::undo::policy::is_set_up_ahead;
use wire::Reader;
use wire::command::bulk_execute::{BulkError, BulkExecute, next_row};
use wire::command::execute::{ParamList, locate_params};
use wire::reply::OkPacket;

/// Savepoint that makes the command atomic inside a client's transaction.
const SAVEPOINT: &str = "__shardwright_bulk";

/// Executes a statement once for each row of parameters.
pub(super) async fn run(s: &mut Session, body: &[u8]) -> ExecResult {
    let id = wire::command::execute::statement_id(body).map_err(malformed_execute)?;
    let statement = s.client.statements.get(id, "mysqld_stmt_bulk_execute")?;
    s.io.expect_results(statement.sent_columns.as_ref());
    prepare_context::with_prepare_settings(s, (&statement.text, &statement.settings), async |s| {
        execute(s, &statement, body).await
    })
    .await
}

async fn execute(s: &mut Session, statement: &ClientStatement, body: &[u8]) -> ExecResult {
    let bulk = BulkExecute::decode(body, statement.params).map_err(malformed_execute)?;
    let types = param_types(statement, bulk.types)?;
    in_statement_database(s, statement, async |s, plan, catalog| {
        s.branches.note_epoch(catalog.epoch);
        let is_open = match &plan.resharding {
            Some(state) => exec::dispatch::cutover_buffer::may_proceed(s, state, plan)?,
            None => true,
        };
        // MariaDB adds the rows that the undo triggers change to the affected rows of a whole command.
        let stays_whole = !is_set_up_ahead(catalog, s.worker.flavor.get())
            || statement.columns > 0
            || !can_split(&types, bulk.rows);
        // During a resharding cutover, each row is buffered like a separate statement.
        match fixed_write_shard(plan)
            .filter(|shard| is_open && stays_whole && catalog.is_native(*shard))
        {
            Some(shard) => on_one_shard(s, shard, statement, plan, catalog, types, bulk.rows).await,
            None => row_by_row(s, statement, plan, &types, bulk.rows).await,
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
    s: &mut Session,
    shard: ShardId,
    statement: &ClientStatement,
    plan: &CachedPlan,
    catalog: &Arc<Catalog>,
    types: Vec<u8>,
    rows: &[u8],
) -> ExecResult {
    s.client.authorize(catalog, &plan.privileges)?;
    exec::dispatch::admission::check_safe_update(&s.worker, &plan.changes)?;
    let run = Run {
        text: &statement.text,
        lexed: &statement.lexed,
        bound: None,
        more: 0,
        sink: &ClientSink,
        plan,
        catalog,
    };
    exec::dispatch::admission::admit(s, run)?;
    let _using = run.track_catalog_use(s);
    let request = Request::Bulk(Rc::new(Bulk {
        key: statement_key(s, &statement.text, statement.database.on_servers()),
        text: statement.text.clone(),
        types,
        rows: rows.to_vec(),
    }));
    s.client.statement.write_set.replace(plan.changes.clone());
    let done = leased::write(s, shard, (&request, Default::default()), run).await;
    s.client.statement.write_set.replace(Default::default());
    Ok(done?.0)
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
    s: &mut Session,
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
    let owns_transaction = !s.branches.in_transaction() && s.client.settings.autocommit;
    if owns_transaction {
        s.branches.transaction.open_explicitly()
    } else {
        control::savepoint(s, SAVEPOINT).await?
    }
    let done = execute_rows(s, statement, types, rows).await;
    let ended = match (owns_transaction, &done) {
        (_, Err(ExecError::Gone)) => Ok(()),
        (true, Ok(_)) => control::commit_all(s).await,
        (true, Err(_)) => {
            s.branches.rollback_all().await;
            Ok(())
        }
        (false, Ok(_)) => control::forget_savepoint(s, SAVEPOINT).await,
        // A savepoint no longer exists if the whole transaction was rolled back.
        (false, Err(_)) if !s.branches.in_transaction() => Ok(()),
        (false, Err(_)) => control::rollback_to_savepoint(s, SAVEPOINT).await,
    };
    let sum = done?;
    ended?;
    Ok(send_totals(s, sum, plan))
}

async fn execute_rows(
    s: &mut Session,
    statement: &ClientStatement,
    types: &[u8],
    rows: &[u8],
) -> Result<BulkTotals, ExecError> {
    let (mut sum, mut rows) = (BulkTotals::default(), Reader::new(rows));
    loop {
        let row = next_row(&mut rows, types).map_err(|e| match e {
            BulkError::Indicator => PrepareError::CrossShardBulk.into(),
            BulkError::Malformed(m) => malformed_execute(m),
        })?;
        let Some(row) = row else { return Ok(sum) };
        // The client gets a single response for all rows.
        let mark = s.io.mark();
        // The table may have been resharded since the previous row.
        let catalog = s.worker.catalog();
        let plan = current_plan(s, statement, &catalog);
        let done = execute_row(s, statement, &plan, &catalog, row).await;
        let done = s.branches.finish_statement(done).await;
        let ok = OkPacket::decode(s.io.payload_after(mark), true);
        s.io.rewind(mark);
        sum.add(done?.into_result()?, ok.map_err(malformed_execute)?);
    }
}

async fn execute_row(
    s: &mut Session,
    statement: &ClientStatement,
    plan: &CachedPlan,
    catalog: &Arc<Catalog>,
    row: ParamList,
) -> ExecResult {
    let (nulls, types, values) = row.into_parts();
    let params = locate_params(&nulls, &types, &values, |_| false);
    let params = params.map_err(malformed_execute)?;
    let bound = BoundStatement {
        statement,
        refs: param_refs(&params, &values)?,
        params,
        nulls: &nulls,
        values: &values,
        types,
        long: Vec::new(),
        flags: 0,
        has_declined_cursor: false,
        key: statement_key(s, &statement.text, statement.database.on_servers()),
    };
    let run = Run {
        text: &statement.text,
        lexed: &statement.lexed,
        bound: Some(&bound),
        more: 0,
        sink: &ClientSink,
        plan,
        catalog,
    };
    run_bound(s, run, &bound).await
}

impl BulkTotals {
    fn add(&mut self, outcome: Outcome, ok: OkPacket) {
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

fn send_totals(s: &mut Session, sum: BulkTotals, plan: &CachedPlan) -> Outcome {
    let info = if matches!(plan.statement, Statement::Insert(_)) && sum.rows > 1 {
        let (rows, duplicates, warnings) = (sum.rows, sum.duplicates, sum.warnings);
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
    s.put_ok(ok, 0);
    Outcome {
        path: Path::MultiShard,
        row_count: Some(sum.affected as i64),
        insert_id: sum.generated_id,
        conditions: sum.diagnostics.into(),
        shards: sum.shards,
        ..Outcome::quiet()
    }
}
