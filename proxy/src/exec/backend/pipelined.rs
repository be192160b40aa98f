//! Runs fast reads on pipelined connections that sessions share.

use crate::cached_plan::CachedPlan;
use crate::exec::Run;
use crate::exec::backend::bound_statement::BoundStatement;
use crate::metrics::count;
use crate::session::client_io::ClientIo;
use crate::session::client_state::ClientState;
use crate::session::diagnostics::{Diagnostics, SavedRead};
use crate::session::outcome::{Conditions, Path};
use crate::session::{ExecError, Outcome, Session};
use crate::worker::Worker;
use crate::worker::replica_cache::ReadReplica;
use catalog::{Capability, GrantLevel, Grants, Privilege, ShardId};
use router::{Access, QueryPlan};
use shard::ReplySlot;
use shard::account::AccountId;
use shard::pipeline::{SlotEnd, SlotEvent};
use shard::prepared::ONCE;
use shard::{ConnClass, Pipeline};
use smallvec::smallvec;
use stats::activity::SessionWait;
use std::future::poll_fn;
use std::rc::Rc;
use txn::read_validation::ReadValidation;
use wire::command::execute::Execution;
use wire::command::{prepare, query};
use wire::framer::Expect;
use wire::reply::ErrPacket;

/// Returns the pipelined connection for a statement, or `None` if it is not eligible.
pub(crate) fn pipeline(
    session: &Session,
    shard: ShardId,
    replica: Option<&ReadReplica>,
    query: &QueryPlan,
    run: Run<'_>,
) -> Option<Rc<Pipeline>> {
    // Pipelined responses are numbered from 1, so they cannot follow another response.
    let first = run.more == 0 && session.io.seq == 1 && run.sink.is_client();
    let alone = session.client.settings.autocommit
        && session.branches.are_unused()
        && !session.client.counters.tracks_connections;
    let running = session.client.statement.running.as_ref();
    if !first
        || !alone
        || session
            .client
            .statement
            .reads
            .is_some_and(|reads| reads.validation != ReadValidation::Never)
        || running.is_some_and(|r| r.added_warnings > 0)
        || query.access != Access::Read
        || !run.catalog.shard_has(shard, Capability::NativeSql)
        || !run.plan.flags.is_shareable()
        || run
            .bound
            .is_some_and(|b| !b.long.is_empty() || b.flags != 0 || b.key == ONCE)
    {
        return None;
    }
    let class = session.client.class;
    let settings = &session.client.settings.plain;
    let pipeline_for = |account, database| {
        let class = ConnClass { account, ..class };
        let needs = run.plan.reads;
        session
            .worker
            .pipeline(shard, replica, class, settings, database, needs)
    };
    // Open the pipeline at the first statement that may ever need it, ahead of a burst of others.
    let own = || pipeline_for(class.account, session.client.database.on_servers());
    let pipe = match shared_reader_account(&session.worker, &session.client, run) {
        None => own(),
        // If the pool is full, per-account pipelines must go idle to make room.
        Some((account, database)) => pipeline_for(account, Some(database)).or_else(|| {
            let has_account = session.worker.pool(shard).ok()?.login.has_account(account);
            (!has_account).then(own)?
        }),
    }?;
    let eligible = run.plan.eligibility.may_pipeline(pipe.fastest_leased_us());
    eligible.then_some(pipe)
}

/// Returns the account shared by all readers of a database or table, and that database, if it suffices for
/// the statement.
fn shared_reader_account<'a>(
    worker: &Worker,
    client: &ClientState,
    run: Run<'a>,
) -> Option<(AccountId, &'a Rc<str>)> {
    let plan = run.plan;
    let candidates = plan.readers.get_or_init(|| {
        let tables = plan
            .privileges
            .only_reading()
            .filter(|_| !plan.reads.all_settings)
            .unwrap_or_default();
        let Some(first) = tables
            .first()
            .filter(|t| !plan.privileges.may_leave(&t.database))
        else {
            return Vec::new();
        };
        let table = Some(GrantLevel::Table((*first).clone()));
        let table = table.filter(|level| {
            plan.privileges
                .possibly_missing(&Grants::reading(level.clone()))
                .is_none()
        });
        let levels = [GrantLevel::Database(first.database.clone())]
            .into_iter()
            .chain(table);
        levels
            .filter_map(|level| worker.readers.of(run.catalog, level))
            .collect()
    });
    // Whatever the analysis found, the account must not have any privilege that the user lacks.
    let grants = client.privileges(run.catalog).ok()?;
    let readers = candidates
        .iter()
        .find(|r| grants.on(&r.level).has(Privilege::Select))?;
    let account = readers.account(client.class.account, &worker.shared.directory.accounts)?;
    let database = &readers.database;
    let is_in_database = !plan.reads.database || client.database.on_servers() == Some(database);
    is_in_database.then_some((account, database))
}

/// Runs the statement on the pipeline. Returns `None` if it must run on a leased connection instead.
pub(crate) async fn run(
    session: &mut Session,
    pipe: &Pipeline,
    shard: ShardId,
    run: Run<'_>,
) -> Result<Option<Outcome>, ExecError> {
    session.client.info.position.add_shard(shard);
    // A pipelined read takes no row locks, and gets a thread of its own if it stalls.
    session
        .client
        .info
        .position
        .set_wait(SessionWait::Executing);
    let Some(bound) = run.bound else {
        let done = submit(session, pipe, run.plan, |out| query::put(out, &[run.text])).await?;
        return Ok(done.map(|end| {
            let mut outcome = finish(&session.slot, &mut session.io, shard, end, run.plan);
            if let Conditions::Unfetched(n @ 1..) = outcome.conditions {
                let mut d = Diagnostics::of_unfetched(n);
                let read = || SavedRead {
                    shard,
                    text: run.text.into(),
                    settings: session.client.settings.plain.clone(),
                    database: session.client.database.on_servers().cloned(),
                };
                d.save_read(read, run.text.len());
                outcome.conditions = d.into();
            }
            outcome
        }));
    };
    Box::pin(run_prepared(session, pipe, shard, run.plan, bound)).await
}

async fn run_prepared(
    session: &mut Session,
    pipe: &Pipeline,
    shard: ShardId,
    plan: &CachedPlan,
    bound_statement: &BoundStatement<'_>,
) -> Result<Option<Outcome>, ExecError> {
    let Some(id) = prepared_id(session, pipe, bound_statement.key, &bound_statement.text).await?
    else {
        return Ok(None);
    };
    let execution = Execution {
        id,
        flags: 0,
        nulls: bound_statement.nulls,
        types: &bound_statement.types,
        values: bound_statement.values,
    };
    let done = submit(session, pipe, plan, |out| execution.put(out)).await?;
    Ok(done.map(|end| finish(&session.slot, &mut session.io, shard, end, plan)))
}

/// Submits the request that `write` encodes. Returns `None` if no part of its response reached the client.
async fn submit(
    session: &mut Session,
    pipe: &Pipeline,
    plan: &CachedPlan,
    write: impl FnOnce(&mut Vec<u8>),
) -> Result<Option<SlotEnd>, ExecError> {
    session.slot.session.set(session.client.info.id);
    if !pipe.submit(&session.slot, Expect::Result, write) {
        return Ok(None);
    }
    let worker = session.worker.clone();
    let _in_flight = worker.batching.begin();
    let mut in_parts = false;
    loop {
        let event = match next_slot_event(session).await {
            // Part of the response, perhaps half a packet, has been sent, so an error cannot follow.
            Err(_) if in_parts => return Err(ExecError::Gone),
            event => event?,
        };
        match event {
            // The pipeline's account may have fewer privileges than the user's, which is authoritative.
            SlotEvent::Done(end) if end.failed && !in_parts && is_denied(&session.slot) => {
                session.slot.bytes.borrow_mut().clear();
                return Ok(None);
            }
            SlotEvent::Done(end) => {
                let took = end.service_us;
                let fastest = pipe.fastest_us();
                let learned = &plan.eligibility;
                pipe.note_mean(learned.record_pipelined_run(
                    took,
                    end.bytes,
                    end.warnings,
                    fastest,
                ));
                return Ok(Some(end));
            }
            SlotEvent::Part => {
                in_parts = true;
                take_slot_bytes(&session.slot, &mut session.io);
                session.io.flush().await.map_err(|_| ExecError::Gone)?;
                session.slot.drained();
            }
            SlotEvent::Stalled => plan.eligibility.stalled(),
            // The wait for a connection has already timed out; do not wait again.
            SlotEvent::Refused(e) if e.is_exhaustion() => return Err(e.into()),
            SlotEvent::Refused(_) => return Ok(None),
            // Nothing was received, so the read can be retried on another connection.
            SlotEvent::Lost { is_partial: false } => {
                count(&session.worker.shared.metrics.retries);
                return Ok(None);
            }
            SlotEvent::Lost { is_partial: true } => return Err(ExecError::Gone),
        }
    }
}

/// Returns the error in the session's slot, if it is the only packet.
fn first_error(slot: &ReplySlot) -> Option<ErrPacket> {
    let bytes = slot.bytes.borrow();
    let (_, payload, _) = wire::packet::split_packet(&bytes).ok()?;
    let is_error =
        payload.first() == Some(&0xff) && bytes.len() == wire::HEADER_LEN + payload.len();
    is_error.then(|| ErrPacket::decode(payload).ok())?
}

fn is_denied(slot: &ReplySlot) -> bool {
    first_error(slot).is_some_and(|err| shard::account::is_access_denied(&err))
}

fn take_slot_bytes(slot: &ReplySlot, io: &mut ClientIo) {
    let mut bytes = slot.bytes.borrow_mut();
    io.put_raw(&bytes);
    bytes.clear();
}

/// Passes the response in the session's slot to the client and builds the outcome.
fn finish(
    slot: &ReplySlot,
    io: &mut ClientIo,
    shard: ShardId,
    end: SlotEnd,
    plan: &CachedPlan,
) -> Outcome {
    let mut outcome = Outcome {
        path: Path::Pipelined,
        found_rows: Some(end.rows),
        row_count: Some(-1),
        bytes: end.bytes,
        service_us: Some(end.service_us),
        shards: smallvec![shard],
        conditions: match end.warnings {
            0 if plan.flags.keeps_conditions => Conditions::Unchanged,
            0 => Conditions::Cleared,
            n => Conditions::Unfetched(n),
        },
        ..Default::default()
    };
    if end.failed {
        match first_error(slot) {
            Some(err) => {
                // The end of the statement sends it, with this sequence id.
                io.seq = slot.bytes.take()[3];
                outcome.error = Some(Box::new(err));
            }
            None => outcome.conditions = Conditions::Unfetched(1),
        }
    }
    take_slot_bytes(slot, io);
    outcome
}

/// Waits for the slot's next event, a client disconnect or a KILL.
async fn next_slot_event(session: &mut Session) -> Result<SlotEvent, ExecError> {
    let event = session
        .cancellable(poll_fn(|cx| session.slot.poll_event(cx)))
        .await;
    if event.is_err() {
        // The pending response is abandoned: leave the old slot to it.
        session.slot = Rc::default();
    }
    event
}

/// Returns the server's id for a statement on a pipelined connection, preparing it there if necessary.
async fn prepared_id(
    session: &mut Session,
    pipe: &Pipeline,
    key: u64,
    text: &[u8],
) -> Result<Option<u32>, ExecError> {
    if let Some(id) = pipe.statement(key) {
        return Ok(Some(id));
    }
    let submitted = pipe.submit(&session.slot, Expect::Prepare, |out| {
        prepare::put(out, text)
    });
    if !submitted {
        return Ok(None);
    }
    loop {
        match next_slot_event(session).await? {
            SlotEvent::Lost { .. } | SlotEvent::Refused(_) => return Ok(None),
            SlotEvent::Part => session.slot.drained(),
            SlotEvent::Stalled => {}
            SlotEvent::Done(end) => {
                let bytes = std::mem::take(&mut *session.slot.bytes.borrow_mut());
                if end.failed {
                    return Ok(None);
                }
                let head = wire::packet::split_packet(&bytes)
                    .and_then(|(_, payload, _)| prepare::PrepareOk::decode(payload));
                let Ok(head) = head else { return Ok(None) };
                pipe.remember(key, head.id);
                return Ok(Some(head.id));
            }
        }
    }
}
