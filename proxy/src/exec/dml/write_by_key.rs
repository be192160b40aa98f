//! UPDATE and DELETE with an input: a read operator finds and locks the rows, and their shards then run the
//! client's own assignments on them, by primary key.

use super::global_keys::update_delete::update_entries;
use super::global_keys::{KeyContext, VALUES_MAX};
use crate::exec::Run;
use crate::exec::backend::bound_statement::statement_key;
use crate::exec::backend::request::Request;
use crate::exec::operator::{Attempt, Execute, NoResult, Tree};
use crate::exec::read::input::{INEXACT_VALUE, InputRows, Inputs, TOO_MANY_ROWS};
use crate::exec::read::validate;
use crate::exec::session_state::session_functions;
use crate::exec::transaction::atomic_statement::run_atomically;
use crate::exec::transaction::cross_shard_write::{
    Write, WriteResult, add_info, execute_step, info_number, respond,
};
use crate::session::settings::is_on;
use crate::session::{ExecError, Session};
use catalog::ShardId;
use errors::TransactionError;
use router::bind::insert::split::Param;
use router::bind::write_by_key::WriteByKeyRoute;
use router::plan::global_keys::RowValues;
use shard::prepared::ONCE;
use std::collections::{BTreeMap, HashSet};

/// Savepoint around the changes inside a client's open transaction.
const SAVEPOINT: &str = "__shardwright_by_key";
/// The maximum number of rows whose keys are held in memory.
const ROWS_MAX: u64 = 100_000;

impl Execute for WriteByKeyRoute {
    async fn execute(&self, session: &mut Session, run: Run<'_>, tree: Tree<'_>) -> Attempt {
        if session
            .client
            .settings
            .all
            .get("sql_safe_updates")
            .is_some_and(is_on)
        {
            return Err(NoResult::Declined(
                "sql_safe_updates would accept any write by key",
            ));
        }
        // The other tables need no undo log.
        let table = &self.target.keys.table.name;
        let mut write_set = run.plan.changes.clone();
        write_set.tables = [table.clone()].into();
        session.client.statement.write_set.replace(write_set);
        // An undo log cannot be created once the input holds locks.
        session
            .cancellable(session.branches.create_undo_logs(
                &session.worker,
                &session.client,
                &self.target_shards,
            ))
            .await?;
        if !run.plan.flags.needs_text_protocol {
            validate::check(session, &self.shards[..1], 0, run).await?;
            session.branches.release_idle();
        }
        // Each input watches for key moves itself, and locked rows cannot move.
        let move_watch = session.client.statement.move_watch.take();
        let next = session.branches.next.clone();
        let mut inputs = Inputs::new(run, tree.run_query);
        let written = run_atomically(session, SAVEPOINT, async |session| {
            match lock_rows(session, self, &mut inputs, tree).await {
                Ok(rows) => write_rows(session, self, &rows, run).await.map(Ok),
                Err(NoResult::Failed(error)) => Err(error),
                // The error of one shard has hidden that another rolled back.
                Err(_) if !session.branches.in_transaction() => {
                    Err(TransactionError::Deadlock.into())
                }
                Err(declined) => Ok(Err(declined)),
            }
        });
        let result = written.await?.inspect_err(|_| {
            session.branches.next = next;
            session.client.statement.move_watch = move_watch;
        })?;
        let outcome = respond(session, Default::default(), result, run.more);
        Ok(inputs.finish(outcome))
    }
}

/// Runs the input, and returns the keys of each row once, in the statement's order.
async fn lock_rows(
    session: &mut Session,
    route: &WriteByKeyRoute,
    inputs: &mut Inputs<'_>,
    tree: Tree<'_>,
) -> Result<Vec<RowValues>, NoResult> {
    let joined = match &route.join {
        Some(join) => inputs.collect_child(session, join, tree).await,
        None => Err(NoResult::Declined("there is no lookup join")),
    };
    let found: InputRows = match (joined, &route.query) {
        (Err(NoResult::Declined(_)), Some(query)) if session.branches.in_transaction() => {
            inputs.collect(session, "input", query).await?
        }
        (joined, _) => joined?,
    };
    if found.len() as u64 > ROWS_MAX.min(session.worker.shared.pool.gather_rows_max.get()) {
        return Err(TOO_MANY_ROWS);
    }
    let mut rows = Vec::new();
    let mut cells = Vec::new();
    for n in 0..found.len() {
        found.cells(n, &mut cells).map_err(|_| INEXACT_VALUE)?;
        let values = Vec::from_iter(cells.iter().map(|cell| cell.map(<[u8]>::to_vec)));
        rows.push(route.read_row(&values).ok_or(INEXACT_VALUE)?);
    }
    if route.counts_rows() {
        return Ok(rows);
    }
    // A join repeats rows, and an outer join returns NULLs for a missing one.
    let mut seen = HashSet::new();
    rows.retain(|row| row.iter().any(Option::is_some) && seen.insert(row.clone()));
    if !rows.iter().all(|row| route.keeps_keys(row)) {
        return Err(NoResult::Declined("a sharding key or an id changes"));
    }
    Ok(rows)
}

/// Writes the rows in batches, each on all its shards in parallel.
async fn write_rows(
    session: &mut Session,
    route: &WriteByKeyRoute,
    rows: &[RowValues],
    run: Run<'_>,
) -> Result<WriteResult, ExecError> {
    let target = &route.target;
    let table = &target.keys.table;
    let cx = KeyContext {
        keys: &target.keys,
        catalog: run.catalog,
    };
    let mut total = WriteResult::default();
    // A second statement with LIMIT could find the rows of the first again.
    let batch_size = if route.counts_rows() {
        rows.len().max(1)
    } else {
        VALUES_MAX
    };
    // Even without rows, a server must check the privileges, and that the transaction may write.
    for first in (0..rows.len().max(1)).step_by(batch_size) {
        let batch = first..rows.len().min(first + batch_size);
        let mut positions = BTreeMap::<ShardId, Vec<usize>>::new();
        let mut located = Vec::new();
        if rows.is_empty() || table.sharding().is_none() {
            positions.insert(route.target_shards[0], batch.clone().collect());
        } else {
            located = cx.locate(session, &rows[batch.clone()]).await?;
            for (row, position) in located.iter().zip(batch.clone()) {
                positions.entry(row.shard).or_default().push(position);
            }
        }
        let write = batch_write(session, route, rows, positions, run);
        let done = execute_step(session, write).await?;
        let found = if target.deletes {
            done.ok.affected_rows
        } else {
            info_number(&done.ok.info, 0).unwrap_or(0)
        };
        target
            .cascaded
            .missing_rows(table, batch.len() as u64, found)?;
        update_entries(session, cx, &located, target.deletes).await?;
        total.ok.affected_rows += done.ok.affected_rows;
        total.ok.warnings = total.ok.warnings.saturating_add(done.ok.warnings);
        total.ok.info = add_info(&total.ok.info, &done.ok.info);
        total.warnings.add_write_part(done.warnings, &mut total.ok);
    }
    if !target.deletes && total.ok.info.is_empty() {
        // MariaDB omits this for the impossible condition that stands for no rows.
        total.ok.info = format!(
            "Rows matched: 0  Changed: 0  Warnings: {}",
            total.ok.warnings
        )
        .into();
    }
    Ok(total)
}

/// Gives each shard only the keys at its `positions`: it would lock gaps for the others.
fn batch_write(
    session: &Session,
    route: &WriteByKeyRoute,
    rows: &[RowValues],
    positions: BTreeMap<ShardId, Vec<usize>>,
    run: Run<'_>,
) -> Write {
    let request = |own: &[usize]| {
        let mut sql = route.statement(own.iter().map(|n| &rows[*n]));
        if run.plan.flags.uses_session_values()
            && let Ok(lexed) = session.lex(&sql.text)
        {
            sql.text = session_functions::replace(
                &session.worker,
                &session.client,
                &sql.text,
                &lexed.tokens,
            );
        }
        let Some(bound) = run.bound.filter(|_| !sql.params.is_empty()) else {
            return Request::Query(sql.text.into());
        };
        // Only cached statements are prepared in parallel.
        let key = match positions.len() {
            1 => ONCE,
            _ => statement_key(
                &session.worker,
                &session.client,
                &sql.text,
                session.client.database.on_servers(),
            ),
        };
        let params = Vec::from_iter(sql.params.into_iter().map(Param::Client));
        bound.request_of(sql.text.into(), key, &params)
    };
    Write {
        parts: positions
            .iter()
            .map(|(shard, own)| (*shard, request(own)))
            .collect(),
        replicated: false,
        insert_id: None,
        flags: run.plan.flags,
        inserts: None,
        rows: positions.into_values().collect(),
        timestamp: None,
    }
}
