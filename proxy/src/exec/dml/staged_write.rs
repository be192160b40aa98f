//! Staged writes: DML that no shard can run on its own rows alone. It runs on temporary tables, and the
//! resulting changes are then applied to the shards.
//!
//! As in a gather, the temporary tables hide the real ones. They hold rows that the session's transaction has
//! locked. The server executes the statement, with its checks, warnings and row counts. Each changed row is
//! then written to its shard by primary key, or inserted there.

mod error_mapping;
mod index_entries;
mod input_stream;
mod insert;
mod insert_select;
mod response;
mod returning;
mod row_routing;
mod self_update;
mod staged_rows;
mod triggered_update;
mod update_delete;
mod writer;

use self::response::WriteResponse;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::relay::{Part, RelayOptions};
use crate::exec::operator::{Attempt, Execute, Tree};
use crate::exec::read::gather::connection::{
    GatherConn, copy_settings, release_all, share_tables, threads,
};
use crate::exec::read::gather::final_query::run_request;
use crate::exec::read::gather::source::run_steps;
use crate::exec::read::gather::temp_tables::create_target;
use crate::exec::read::gather::{request, row_copy};
use crate::exec::transaction::atomic_statement::run_atomically;
use crate::session::cancellation::StatementCanceller;
use crate::session::diagnostics::{Diagnostics, with_warnings};
use crate::session::outcome::Path;
use crate::session::settings::UserVariables;
use crate::session::{ExecError, Outcome, Session};
use catalog::{Placement, ShardId, Table, TableName};
use errors::{TransactionError, WriteError};
use futures_util::future::try_join_all;
use router::bind::staged_write::StageRoute;
use router::plan::dml::staged_write::{StagedEffect, StagedWrite, StagingDefinition, StagingTable};
use shard::{COPIED_ROW_BYTES_MAX, RowStream, ShardError, StreamEnd};
use wire::reply::OkPacket;

/// Savepoint around the changes inside a client's open transaction.
const SAVEPOINT: &str = "__shardwright_stage";

impl Execute for StageRoute {
    /// Runs a staged write and sends its response.
    async fn execute(&self, session: &mut Session, run: Run<'_>, _: Tree<'_>) -> Attempt {
        leased::check_local_file(&session.worker, &session.io, run)?;
        let mut response = run_atomically(session, SAVEPOINT, async |session| {
            run_once(session, self, run).await
        })
        .await;
        if self.staged.ignores && response.as_ref().is_err_and(error_mapping::is_duplicate) {
            // A row that was not copied conflicts with a change that IGNORE would skip. Retry with all rows.
            let whole = self.with_whole_targets();
            let again = run_atomically(session, SAVEPOINT, async |session| {
                run_once(session, &whole, run).await
            });
            response = Box::pin(again).await;
        }
        let response =
            response.map_err(|error| error_mapping::refuse_if_ignored(&self.staged, error))?;
        respond(session, self, response, run).await
    }
}

/// Sends the response to a write that has been applied.
async fn respond(
    session: &mut Session,
    route: &StageRoute,
    response: WriteResponse,
    run: Run<'_>,
) -> Attempt {
    if let Some((mut gather, request)) = response.returning {
        session.client.info.set_written(true);
        let result = run_request(session, &mut gather, &request, response.ok.warnings, run).await;
        session.client.info.set_written(false);
        let mut outcome = result.map_err(error_after_apply)?;
        if response.ok.warnings > 0 {
            outcome.conditions = response.diagnostics.into();
        }
        outcome.insert_id = response.insert_id.or(outcome.insert_id);
        outcome.bytes += response.bytes;
        outcome.shards = route.gather.shards();
        gather.close(&session.worker).await;
        return Ok(outcome);
    }
    Ok(Outcome {
        path: Path::MultiShard,
        insert_id: response.insert_id,
        conditions: response.diagnostics.into(),
        bytes: response.bytes,
        shards: route.gather.shards(),
        ..session.ok_with(response.ok, run.more)
    })
}

/// Reports a failure that came after the changes were applied. Any other error would make a client retry
/// them.
fn error_after_apply(error: ExecError) -> ExecError {
    let cause = match error {
        ExecError::Gone => return error,
        ExecError::Server(err) => err.message,
        ExecError::Error(error) => error.to_string(),
    };
    TransactionError::ReturnedRowsLost { cause }.into()
}

/// Stages and applies the statement once.
async fn run_once(
    session: &mut Session,
    route: &StageRoute,
    run: Run<'_>,
) -> Result<WriteResponse, ExecError> {
    check_read_only(session, route).await?;
    let staged = &route.staged;
    let mut gathers =
        GatherConn::open_all(session, &route.gather.destinations(), run.plan.flags).await?;
    let gathered = row_copy::copy(session, &mut gathers, &route.gather, Some(staged), run).await?;
    let mut changing = prepare_targets(session, &mut gathers, route, gathered.targets).await?;
    let overlap = Box::pin(self_update::find_overlap(
        session,
        &mut gathers[0],
        staged,
        run,
    ))
    .await?;
    let responses = stage(session, &mut gathers, staged, run).await?;
    overlap.map_or(Ok(()), Err)?;
    let settings = copy_settings(&session.worker);
    for gather in &mut gathers {
        gather.conn()?.plan_session(&settings, None);
    }
    let mut response = WriteResponse {
        bytes: gathered.bytes,
        ..WriteResponse::default()
    };
    match &staged.effect {
        StagedEffect::Changed => {
            responses.into_iter().for_each(|part| response.append(part));
            let duplicate = self_update::duplicate(staged, &changing[0]);
            changing[0].extend(duplicate);
            apply_changes(
                session,
                &mut gathers,
                &changing[0],
                staged,
                run,
                &mut response,
            )
            .await?;
        }
        StagedEffect::Added(added) => {
            for ((gather, own), mut part) in gathers.iter_mut().zip(&changing).zip(responses) {
                for staging in own {
                    insert::write(session, gather, staging, added, run, &mut part).await?;
                }
                response.append(part);
            }
        }
    }
    finish_returning(session, gathers, route, &changing[0], run, response).await
}

/// Runs the client's statement on the staging tables, and returns the response of each connection.
async fn stage(
    session: &mut Session,
    gathers: &mut [GatherConn],
    staged: &StagedWrite,
    run: Run<'_>,
) -> Result<Vec<WriteResponse>, ExecError> {
    for gather in gathers.iter_mut() {
        gather.triggered.clone_from(&staged.triggered);
    }
    let results = if run.plan.flags.loads {
        vec![load_data(session, &mut gathers[0], run).await]
    } else {
        run_statement(session, gathers, run).await
    };
    let mut responses = Vec::new();
    for (result, gather) in results.into_iter().zip(gathers) {
        let (mut ok, diagnostics) = error_mapping::refuse_if_trigger(staged, result)?;
        error_mapping::refuse_if_converted(staged, &ok)?;
        if staged.upsert.is_some() {
            // This id is a row number of the temporary table.
            ok.last_insert_id = 0;
        }
        // New rows of a temporary table have unrelated ids.
        let insert_id = match staged.effect {
            StagedEffect::Changed if run.plan.flags.sets_last_insert_id => {
                gather.conn()?.last_insert_id().await?
            }
            _ => None,
        };
        responses.push(WriteResponse {
            insert_id,
            ok,
            diagnostics,
            ..WriteResponse::default()
        });
    }
    Ok(responses)
}

/// Writes the rows that an UPDATE or DELETE has changed in the staging tables to their shards.
async fn apply_changes(
    session: &mut Session,
    gathers: &mut [GatherConn],
    changing: &[StagingTable],
    staged: &StagedWrite,
    run: Run<'_>,
    response: &mut WriteResponse,
) -> Result<(), ExecError> {
    if let (Some(update), [staging]) = (&staged.triggered, changing) {
        return Box::pin(triggered_update::write(
            session, gathers, staging, update, run, response,
        ))
        .await;
    }
    for staging in changing {
        let written = update_delete::write(session, gathers, staging, staged, run).await;
        // Changes that cannot be rolled back are not retried.
        let cascaded = written.map_err(|error| {
            if changing.iter().all(|c| c.target.is_transactional) {
                error
            } else {
                error_mapping::refuse_if_ignored(staged, error)
            }
        })?;
        response.ok.affected_rows = response.ok.affected_rows.saturating_sub(cascaded);
    }
    Box::pin(index_entries::apply(
        session, gathers, changing, staged, run,
    ))
    .await
}

/// Keeps the temporary tables if RETURNING needs their rows, and drops them otherwise.
async fn finish_returning(
    session: &mut Session,
    mut gathers: Vec<GatherConn>,
    route: &StageRoute,
    changing: &[StagingTable],
    run: Run<'_>,
    mut response: WriteResponse,
) -> Result<WriteResponse, ExecError> {
    let gather = &mut gathers[0];
    let returned = match (&route.staged.effect, changing.first()) {
        (StagedEffect::Added(added), Some(staging)) => returning::request(staging, added, run),
        _ if route.staged.returning => {
            for sql in changing.iter().flat_map(StagingTable::retain_deleted_rows) {
                gather.conn()?.run(&sql).await?;
            }
            let same = request::build(session, gather, run).await?;
            Some(returning::of_delete(session, same, run, &mut response.ok)?)
        }
        _ => None,
    };
    match returned {
        Some(request) => response.returning = Some((gathers.swap_remove(0), request)),
        None => release_all(gathers, &session.worker).await,
    }
    Ok(response)
}

/// Fails in a READ ONLY transaction. A server refuses the write even if no row would change, but allows it on
/// temporary tables.
async fn check_read_only(session: &mut Session, route: &StageRoute) -> Result<(), ExecError> {
    if !session.branches.is_read_only(&session.client) {
        return Ok(());
    }
    for table in &route.staged.targets {
        let shard = shard_with(table, route.gather.gather_shard);
        let name = table.name.quoted();
        let acquired = session.acquire(shard, UserVariables::Unused);
        let conn = acquired.await?.conn()?;
        conn.check_writable(&name).await?;
    }
    Ok(())
}

/// Returns a shard that has `table`; `any` if every shard does.
fn shard_with(table: &Table, any: ShardId) -> ShardId {
    match &table.placement {
        Placement::Single(s) | Placement::View(s) => *s,
        Placement::Reference => any,
        Placement::Sharded(s) => s.shards().first().copied().unwrap_or(any),
    }
}

/// Adds empty temporary tables to `targets` for the tables that are only written, and prepares them all.
/// Returns the staging tables of each connection.
async fn prepare_targets(
    session: &mut Session,
    gathers: &mut [GatherConn],
    route: &StageRoute,
    targets: Vec<(TableName, StagingDefinition)>,
) -> Result<Vec<Vec<StagingTable>>, ExecError> {
    let staged = &route.staged;
    run_steps(session, threads(gathers), async |mut sources| {
        let mut changing = Vec::new();
        for table in &staged.targets {
            let target = match targets.iter().find(|(name, _)| *name == table.name) {
                Some((_, target)) => target.clone(),
                None => {
                    let shard = shard_with(table, route.gather.gather_shard);
                    create_target(&mut sources, &mut gathers[0], shard, &table.name, staged).await?
                }
            };
            changing.push(StagingTable::new(table.clone(), target));
        }
        share_tables(gathers).await?;
        try_join_all(
            gathers
                .iter_mut()
                .map(|gather| record_rows(gather, changing.clone(), staged)),
        )
        .await
    })
    .await
}

/// Records what the staging tables hold before the statement runs.
async fn record_rows(
    gather: &mut GatherConn,
    mut changing: Vec<StagingTable>,
    staged: &StagedWrite,
) -> Result<Vec<StagingTable>, ExecError> {
    let changes = staged.effect == StagedEffect::Changed;
    for staging in &mut changing {
        if changes && staging.target.primary.is_empty() {
            let table = staging.table.name.to_string();
            return Err(WriteError::StagedWithoutKey { table }.into());
        }
        if changes && staged.triggered.is_none() {
            gather
                .define(
                    &staging.before(),
                    &[],
                    &staging.definition_of_before(&staged.order),
                )
                .await?;
        }
        if !changes || staged.upsert.is_some() {
            let last = gather.conn()?.run(&staging.last_row()).await?;
            staging.copied = last.number().unwrap_or(0);
        }
    }
    Ok(changing)
}

/// Runs LOAD DATA LOCAL: relays the client's file to the gather shard.
async fn load_data(
    session: &mut Session,
    gather: &mut GatherConn,
    run: Run<'_>,
) -> Result<(OkPacket, Diagnostics), ExecError> {
    let (pool, _) = gather.pool_and_login()?;
    let conn = gather.conn()?;
    conn.plan_session(
        &session.client.settings.all,
        session.client.database.on_servers(),
    );
    run.request()
        .queue(conn)
        .await?
        .map_err(ExecError::Server)?;
    let max = session.worker.shared.pool.load_bytes_max.get();
    let options = RelayOptions {
        part: Part::File,
        file_bytes_max: max,
        ..Default::default()
    };
    let end =
        leased::relay_aside(&mut session.io, conn, &session.client.info, options, &pool).await?;
    if end.file_bytes > max {
        return Err(WriteError::LoadLimit { max }.into());
    }
    match end.err {
        Some(err) => Err(ExecError::Server(err)),
        None => Ok(with_warnings(conn, end.ok).await?),
    }
}

/// Runs the client's statement on the temporary tables of all connections in parallel. The results end with
/// the first error.
async fn run_statement(
    session: &mut Session,
    gathers: &mut [GatherConn],
    run: Run<'_>,
) -> Vec<Result<(OkPacket, Diagnostics), ExecError>> {
    for gather in gathers.iter_mut() {
        if let Err(error) = send_statement(session, gather, run).await {
            return vec![Err(error)];
        }
    }
    let mut results = Vec::new();
    for gather in gathers {
        results.push(read_response(session, gather).await);
        if results.last().is_some_and(Result::is_err) {
            break;
        }
    }
    results
}

async fn send_statement(
    session: &mut Session,
    gather: &mut GatherConn,
    run: Run<'_>,
) -> Result<(), ExecError> {
    let request = request::build(session, gather, run).await?;
    let conn = gather.conn_for(&session.client)?;
    if run.plan.flags.last_insert_id {
        conn.plan_last_insert_id(session.client.last.insert_id);
    }
    let queued = session.cancellable(request.queue(conn)).await?;
    queued?.map_err(ExecError::Server)?;
    Ok(conn.flush().await?)
}

async fn read_response(
    session: &Session,
    gather: &mut GatherConn,
) -> Result<(OkPacket, Diagnostics), ExecError> {
    let (_, login) = gather.pool_and_login()?;
    let conn = gather.conn()?;
    let ending = StatementCanceller::with_client(login, conn.thread_id);
    let mut rows = RowStream::new(conn, COPIED_ROW_BYTES_MAX);
    let reading = async {
        // RETURNING rows are read again once the shards have applied the change.
        let mut count = 0;
        while rows.next_row(conn).await? {
            count += 1;
        }
        Ok::<_, ShardError>(count)
    };
    let affected_rows = ending
        .wait(&session.io, &session.client.info, reading)
        .await?;
    let ok = match rows.end() {
        Some(StreamEnd::Ok(ok)) => ok.clone(),
        _ => OkPacket {
            affected_rows,
            warnings: rows.warnings(),
            ..OkPacket::default()
        },
    };
    Ok(with_warnings(conn, Some(ok)).await?)
}
