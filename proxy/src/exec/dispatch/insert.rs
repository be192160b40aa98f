//! INSERT into sharded and reference tables: generates ids and routes the rows to their shards.

use super::query_plan::run_query_plan;
use crate::exec::backend::bound_statement::statement_key;
use crate::exec::backend::collation_weights;
use crate::exec::backend::leased;
use crate::exec::backend::leased::ResponseInfo;
use crate::exec::backend::relay::RelayOptions;
use crate::exec::backend::request::Request;
use crate::exec::dml::auto_increment::allocate_ids;
use crate::exec::dml::insert_returning;
use crate::exec::dml::insert_returning::Returning;
use crate::exec::dml::last_insert_id;
use crate::exec::transaction::cross_shard_write;
use crate::exec::transaction::cross_shard_write::{Duplicates, Write, now_text};
use crate::exec::{Run, any_shard};
use crate::session::{ExecError, ExecResult, Outcome, Session};
use catalog::Table;
use router::plan::dml::insert::{PartSql, RowId};
use router::{InsertPlan, RowIds};
use std::rc::Rc;

/// Runs a planned INSERT or REPLACE.
pub(crate) async fn run(s: &mut Session, insert: &InsertPlan, run: Run<'_>) -> ExecResult {
    let cx = run.route_context(s);
    insert.note_text_keys(&cx.args);
    if run.plan.text_keys.has_misses() {
        let any = any_shard(s, run.catalog);
        collation_weights::fetch_missing(&s.worker, run.catalog, any).await;
    }
    let ids = insert.row_ids(&cx.args, s.client.settings.zero_is_value)?;
    if let Some(staged) = insert.staged_for_nulls(&cx, &ids) {
        return Box::pin(run_query_plan(s, staged, run)).await;
    }
    let generated = generate_ids(s, insert, &ids).await?;
    let mut route = insert.route(&cx, &ids, &generated)?;
    if run.plan.flags.sets_last_insert_id && insert.insert.on_duplicate.is_none() {
        // The shard sees an explicit id, which would not take precedence over LAST_INSERT_ID(expr).
        route.insert_id = route.insert_id.or(generated.first().copied());
    }
    let (mut parts, mut positions) = (Vec::new(), Vec::new());
    for part in route.parts {
        parts.push((part.shard, request(s, run, part.sql)));
        positions.push(part.rows);
    }
    let is_relayed = !route.returns_ids && !route.may_skip_ids && route.existing.is_empty();
    let (mut outcome, response) = match parts.as_slice() {
        [(shard, request)] if is_relayed => {
            let options = RelayOptions {
                status_set: run.more,
                insert_id: route.insert_id,
                ..Default::default()
            };
            leased::write(s, *shard, (request, options), run).await?
        }
        _ if run.plan.flags.writes_user_variables => {
            return Err(errors::WriteError::UserVariables.into());
        }
        [_, _, ..] if !route.replicated && !last_insert_id::is_id_known(run, &generated) => {
            return Err(errors::ReadError::LastInsertId.into());
        }
        _ => {
            let rows = (!route.replicated).then_some(&positions[..]);
            let write = Write {
                parts,
                replicated: route.replicated,
                insert_id: route.insert_id,
                inserts: (insert.row_count() > 1).then_some(Duplicates::of(insert.insert.ignore)),
                rows: rows.map(<[_]>::to_vec).unwrap_or_default(),
                flags: run.plan.flags,
                timestamp: now_text(),
                existing: route.existing,
            };
            if insert.insert.returning {
                let returning = Returning {
                    positions,
                    with_ids: route.returns_ids,
                    generated: &generated,
                    ids: &ids.rows,
                };
                return insert_returning::run(s, write, returning, run).await;
            }
            if route.may_skip_ids {
                return run_with_id_lookup(s, write, (&insert.table, &generated), run).await;
            }
            cross_shard_write::run(s, write, run.more).await?
        }
    };
    outcome.insert_id = insert_id(insert, run, generated.first().copied(), &outcome, response);
    Ok(outcome)
}

/// Runs a write in which some rows may already exist, and looks up the first inserted id.
async fn run_with_id_lookup(
    s: &mut Session,
    write: Write,
    (table, generated): (&Table, &[u64]),
    run: Run<'_>,
) -> ExecResult {
    let shards: Vec<_> = write.shards().collect();
    let lookup_shards = &shards[..if write.replicated { 1 } else { shards.len() }];
    let has_last_row = (0..write.rows.len()).max_by_key(|n| write.rows[*n].last());
    let mut done = cross_shard_write::execute(s, write).await?;
    let first = last_insert_id::first_inserted(
        s,
        (table, lookup_shards),
        generated,
        (&mut done.ok, &mut done.warnings),
    )
    .await;
    // If no row is new, a server reports the last row's id, or the value of LAST_INSERT_ID(expr) for it.
    let last = done.responses.get(has_last_row.unwrap_or(0));
    let last = last.and_then(|a| Some(a.ok.as_ref()?.last_insert_id).filter(|id| *id != 0));
    done.ok.last_insert_id = first.or(last).unwrap_or(0);
    Ok(Outcome {
        insert_id: first.or(last.filter(|_| run.plan.flags.sets_last_insert_id)),
        ..cross_shard_write::respond(s, shards.into(), done, run.more).0
    })
}

/// Generates ids for the rows that lack one, in row order, each above the explicit ids of earlier rows.
async fn generate_ids(
    s: &Session,
    insert: &InsertPlan,
    ids: &RowIds,
) -> Result<Vec<u64>, ExecError> {
    let (mut out, mut given) = (Vec::new(), None);
    let last = max_explicit_id(s, &insert.table);
    let rows = ids.rows.chunk_by(|a, b| is_generated(a) == is_generated(b));
    for group in rows {
        match group.first() {
            Some(RowId::Generated) => {
                if let Some(max) = given.take() {
                    s.worker.shared.ids.observe(insert.table.id, max).await?;
                }
                out.extend(allocate_ids(s, &insert.table, group.len() as u64).await?);
            }
            _ => {
                let explicit = group.iter().filter_map(RowId::given);
                given = given.max(explicit.filter(|id| Some(*id) <= last).max());
            }
        }
    }
    if let Some(max) = given {
        s.worker.shared.ids.observe(insert.table.id, max).await?;
    }
    Ok(out)
}

/// Returns the largest explicit id that a new row may have, or `None` if explicit ids are not allowed. The
/// sequence never goes back, so refused ids must not advance it: a single one could exhaust it.
fn max_explicit_id(s: &Session, table: &Table) -> Option<u64> {
    let allows_explicit = table.sequence_key().is_none() || s.worker.shared.config.explicit_ids;
    let max = table.auto_increment.as_ref().map_or(u64::MAX, |id| id.max);
    allows_explicit.then_some(max)
}

fn is_generated(id: &RowId) -> bool {
    *id == RowId::Generated
}

/// Computes LAST_INSERT_ID() as a single server would: the first generated id if its row was inserted
/// (neither ignored nor turned into an update), otherwise the value of LAST_INSERT_ID(expr).
fn insert_id(
    insert: &InsertPlan,
    run: Run<'_>,
    first: Option<u64>,
    outcome: &Outcome,
    response: ResponseInfo,
) -> Option<u64> {
    if outcome.error.is_some() {
        return None;
    }
    if insert.insert.returning {
        // Every returned row is a new one.
        return first.filter(|_| outcome.found_rows > Some(0));
    }
    let affected = response.affected?;
    let inserted = match insert.row_count() {
        1 if insert.insert.on_duplicate.is_some() => first == Some(response.insert_id),
        _ => affected > 0,
    };
    let by_expression = || {
        let response = Some(response.insert_id).filter(|id| *id != 0);
        response.filter(|_| run.plan.flags.sets_last_insert_id)
    };
    first.filter(|_| inserted).or_else(by_expression)
}

/// Builds the request for one shard.
fn request(s: &Session, run: Run<'_>, sql: PartSql) -> Request {
    match (sql, run.bound) {
        (PartSql::AsSent, _) => run.request(),
        (PartSql::Changed { text, .. }, None) => Request::Query(text.into()),
        (PartSql::Changed { text, params }, Some(bound)) => {
            let text: Rc<[u8]> = text.into();
            let key = statement_key(s, &text, bound.statement.database.on_servers());
            bound.request_of(text, key, &params)
        }
    }
}
