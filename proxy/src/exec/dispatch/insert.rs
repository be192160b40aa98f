//! INSERT into sharded and reference tables: generates ids and routes the rows to their shards.

use super::internal_role;
use super::query_plan::run_query_plan;
use crate::exec::backend::bound_statement::statement_key;
use crate::exec::backend::collation_weights;
use crate::exec::backend::leased;
use crate::exec::backend::request::Request;
use crate::exec::dml::auto_increment::allocate_ids;
use crate::exec::dml::insert_returning::Returning;
use crate::exec::dml::last_insert_id;
use crate::exec::dml::{global_keys, insert_returning};
use crate::exec::transaction::cross_shard_write::{Duplicates, Write, WriteResult, now_text};
use crate::exec::transaction::{cross_shard_write, read_isolation};
use crate::exec::{Run, any_shard};
use crate::session::client_state::ClientState;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use crate::worker::Worker;
use catalog::{ShardId, Table};
use router::bind::insert::global_keys::InsertKeys;
use router::bind::insert::split::{InsertPart, PartSql};
use router::bind::insert::{InsertRoute, RowId};
use router::plan::dml::insert::GlobalInsert;
use router::plan::global_keys::RowValues;
use router::{InsertPlan, RowIds};
use std::rc::Rc;

/// Runs a planned INSERT or REPLACE.
pub(crate) async fn run(session: &mut Session, insert: &InsertPlan, run: Run<'_>) -> ExecResult {
    let cx = run.route_context(session);
    insert.note_text_keys(&cx.args);
    if run.plan.text_keys.has_misses() {
        let any = any_shard(session, run.catalog);
        collation_weights::fetch_missing(&session.worker, run.catalog, any).await;
    }
    let ids = insert.row_ids(&cx.args, session.client.settings.zero_is_value)?;
    let staged = insert.staged_for_keys(&cx.args);
    if let Some(staged) = staged.or_else(|| insert.staged_for_nulls(&cx, &ids)) {
        return run_query_plan(session, staged, run).await;
    }
    let known_keys = match insert.global_values(&cx.args, &ids)? {
        InsertKeys::Local => None,
        InsertKeys::Known(global, values) => Some((global, values)),
        InsertKeys::Staged(staged) => return run_query_plan(session, staged, run).await,
    };
    // The user may have no privilege on the column of a generated id.
    let adds_column = ids.rows.iter().any(is_generated)
        && session
            .client
            .column_table(run.catalog, &run.plan.privileges)
            .is_some();
    if (known_keys.is_some() || insert.insert.ignore || adds_column)
        && let Some(role) = Box::pin(internal_role::needed(session, run)).await?
    {
        let statement =
            async |session: &mut Session| Box::pin(self::run(session, insert, run)).await;
        return Box::pin(internal_role::run(session, role, statement)).await;
    }
    let generated = generate_ids(session, insert, &ids).await?;
    let mut route = insert.route(&cx, &ids, &generated)?;
    if run.plan.flags.sets_last_insert_id && insert.insert.on_duplicate.is_none() {
        // The shard sees an explicit id, which would not take precedence over LAST_INSERT_ID(expr).
        route.insert_id = route.insert_id.or(generated.first().copied());
    }
    let is_relayed = !route.returns_ids && !route.may_skip_ids && known_keys.is_none();
    let is_relayed = is_relayed && route.parts.len() == 1;
    let mut outcome = if is_relayed {
        let part = route.parts.remove(0);
        let request = request(&session.worker, &session.client, run, part.sql);
        let write =
            async |session: &mut Session| leased::write(session, part.shard, &request, run).await;
        read_isolation::with_validated_commit(session, run, write).await?
    } else {
        let writing = Box::pin(execute(
            session, insert, &mut route, &ids, &generated, known_keys, run,
        ));
        let (write, done) = writing.await?;
        if insert.insert.returning {
            let returning = Returning {
                positions: write.rows.clone(),
                with_ids: route.returns_ids,
                generated: &generated,
                ids: &ids.rows,
            };
            return insert_returning::respond(session, &write, done, returning, run);
        }
        if route.may_skip_ids {
            return Ok(respond_with_id_lookup(
                session,
                &write,
                done,
                &insert.table,
                &generated,
                run,
            )
            .await);
        }
        cross_shard_write::respond(session, write.distinct_shards(), done, run.more)
    };
    outcome.insert_id = insert_id(insert, run, generated.first().copied(), &outcome);
    if let Some(ok) = &mut outcome.ok
        && is_relayed
        && ok.affected_rows > 0
    {
        ok.last_insert_id = route.insert_id.unwrap_or(ok.last_insert_id);
    }
    Ok(outcome)
}

/// Runs the parts atomically, without responding to the client. Returns them as they ran.
async fn execute(
    session: &mut Session,
    insert: &InsertPlan,
    route: &mut InsertRoute,
    ids: &RowIds,
    generated: &[u64],
    known_keys: Option<(&GlobalInsert, Vec<RowValues>)>,
    run: Run<'_>,
) -> Result<(Write, WriteResult), ExecError> {
    if run.plan.flags.writes_user_variables {
        return Err(errors::WriteError::UserVariables.into());
    }
    if route.parts.len() > 1
        && !route.replicated
        && !last_insert_id::is_id_known(run, !generated.is_empty())
    {
        return Err(errors::ReadError::LastInsertId.into());
    }
    let replicated = route.replicated;
    let insert_id = route.insert_id;
    let write_of = |session: &Session, parts: Vec<InsertPart>| {
        let each = parts.into_iter().map(|part| {
            let request = request(&session.worker, &session.client, run, part.sql);
            ((part.shard, request), part.rows)
        });
        let (parts, rows) = each.unzip();
        Write {
            parts,
            replicated,
            insert_id,
            inserts: (insert.row_count() > 1).then_some(Duplicates::of(insert.insert.ignore)),
            rows,
            flags: run.plan.flags,
            timestamp: now_text(),
        }
    };
    let write = write_of(session, std::mem::take(&mut route.parts));
    let Some((global, values)) = known_keys else {
        let done = cross_shard_write::execute(session, write.clone()).await?;
        return Ok((write, done));
    };
    let cx = run.route_context(session);
    let rows = insert.keyed_rows(global, values, &cx.args, ids, generated)?;
    let step = |session: &Session, placed: &[(usize, ShardId)]| {
        write_of(session, insert.parts_for(&cx, ids, generated, placed))
    };
    global_keys::insert::execute(session, global, &rows, write, step, run).await
}

/// Responds to a write in which some rows may already exist, after looking up the first inserted id.
async fn respond_with_id_lookup(
    session: &mut Session,
    write: &Write,
    mut done: WriteResult,
    table: &Table,
    generated: &[u64],
    run: Run<'_>,
) -> Outcome {
    let shards = write.distinct_shards();
    let lookup_shards = &shards[..if write.replicated { 1 } else { shards.len() }];
    let has_last_row = (0..write.rows.len()).max_by_key(|n| write.rows[*n].last());
    let first = last_insert_id::first_inserted(
        session,
        table,
        lookup_shards,
        generated.iter().copied(),
        &mut done.ok,
        &mut done.warnings,
    )
    .await;
    // If no row is new, a server reports the last row's id, or the value of LAST_INSERT_ID(expr) for it.
    let last = done
        .responses
        .get(has_last_row.filter(|_| !write.replicated).unwrap_or(0));
    let last = last.and_then(|a| Some(a.ok.as_ref()?.last_insert_id).filter(|id| *id != 0));
    done.ok.last_insert_id = first.or(last).unwrap_or(0);
    Outcome {
        insert_id: first.or(last.filter(|_| run.plan.flags.sets_last_insert_id)),
        ..cross_shard_write::respond(session, shards, done, run.more)
    }
}

/// Generates ids for the rows that lack one, in row order, each above the explicit ids of earlier rows.
async fn generate_ids(
    session: &Session,
    insert: &InsertPlan,
    ids: &RowIds,
) -> Result<Vec<u64>, ExecError> {
    let mut out = Vec::new();
    let mut given = None;
    let sequences = &session.worker.shared.ids;
    // The sequence never goes back, so an id that the column cannot hold must not advance it.
    let last = insert
        .table
        .auto_increment
        .as_ref()
        .map_or(u64::MAX, |id| id.max);
    let rows = ids.rows.chunk_by(|a, b| is_generated(a) == is_generated(b));
    for group in rows {
        match group.first() {
            Some(RowId::Generated) => {
                if let Some(max) = given.take() {
                    sequences.observe(insert.table.id, max).await?;
                }
                out.extend(allocate_ids(session, &insert.table, group.len() as u64).await?);
            }
            _ => {
                let explicit = group.iter().filter_map(RowId::given);
                given = given.max(explicit.filter(|id| *id <= last).max());
            }
        }
    }
    if let Some(max) = given {
        sequences.observe(insert.table.id, max).await?;
    }
    Ok(out)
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
) -> Option<u64> {
    if outcome.error.is_some() {
        return None;
    }
    if insert.insert.returning {
        // Every returned row is a new one.
        return first.filter(|_| outcome.found_rows > Some(0));
    }
    let ok = outcome.ok.as_ref()?;
    let inserted = match insert.row_count() {
        1 if insert.insert.on_duplicate.is_some() => first == Some(ok.last_insert_id),
        _ => ok.affected_rows > 0,
    };
    let by_expression = || {
        let response = Some(ok.last_insert_id).filter(|id| *id != 0);
        response.filter(|_| run.plan.flags.sets_last_insert_id)
    };
    first.filter(|_| inserted).or_else(by_expression)
}

/// Builds the request for one shard.
fn request(worker: &Worker, client: &ClientState, run: Run<'_>, sql: PartSql) -> Request {
    match (sql, run.bound) {
        (PartSql::AsSent, _) => run.request(),
        (PartSql::Changed { text, .. }, None) => Request::Query(text.into()),
        (PartSql::Changed { text, params }, Some(bound)) => {
            let text: Rc<[u8]> = text.into();
            let key = statement_key(worker, client, &text, client.database.on_servers());
            bound.request_of(text, key, &params)
        }
    }
}
