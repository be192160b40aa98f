//! A fast read on a pipelined connection.

use super::Run;
use crate::exec::bound::Bound;
use crate::metrics::count;
use crate::plans::CachedPlan;
use crate::registry::Kill;
use crate::session::diagnostics::{Diagnostics, ReadAgain};
use crate::session::outcome::{Conditions, Path};
use crate::session::{Outcome, Session, Stop};
use catalog::ShardId;
use errors::SessionError;
use router::{Access, Forward};
use shard::account::AccountId;
use shard::net::Peek;
use shard::pipeline::{SlotEnd, SlotNews};
use shard::prepared::ONCE;
use shard::{ConnClass, Pipeline};
use smallvec::smallvec;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;
use wire::command::execute::Execution;
use wire::command::{prepare, query};
use wire::framer::Expect;
use wire::reply::ErrPacket;

/// The pipelined connection that a statement may use, if it may.
pub(super) fn pipeline(
    s: &Session,
    shard: ShardId,
    f: &Forward,
    run: Run<'_>,
) -> Option<Rc<Pipeline>> {
    // Pipelined answers are numbered from 1: they cannot follow another answer.
    let first = run.more == 0 && s.io.seq == 1;
    let alone = s.client.settings.autocommit
        && s.branches.are_unused()
        && !s.client.counters.of_connections;
    if !first
        || !alone
        || f.access != Access::Read
        || !run.plan.traits.is_shareable()
        || run
            .bound
            .is_some_and(|b| !b.long.is_empty() || b.flags != 0 || b.key == ONCE)
    {
        return None;
    }
    let (class, settings) = (s.client.class, &s.client.settings.plain);
    let of = |account, database| {
        let class = ConnClass { account, ..class };
        let needs = run.plan.reads;
        s.worker.pipeline(shard, class, settings, database, needs)
    };
    // Opened at the first statement that may ever need it, before a rush of others.
    let own = || of(class.account, s.client.database.on_servers());
    let pipe = match of_all_readers(s, run) {
        None => own(),
        // Where there is no room, own pipelines must fall idle to make some.
        Some((account, database)) => of(account, Some(database)).or_else(|| {
            let is_there = s.worker.pool(shard).ok()?.login.has_account(account);
            (!is_there).then(own)?
        }),
    }?;
    let eligible = run.plan.eligibility.may_pipeline(pipe.fastest_alone_us());
    eligible.then_some(pipe)
}

/// The account that all readers of a database share, and that database, if the statement needs no more.
fn of_all_readers<'a>(s: &Session, run: Run<'a>) -> Option<(AccountId, &'a Rc<str>)> {
    let plan = run.plan;
    let readers = plan.readers.get_or_init(|| {
        let is_plain = !plan.reads.all_settings;
        let database = plan.privileges.only_reading().filter(|_| is_plain)?;
        s.worker.readers.of(run.catalog, database)
    });
    let readers = readers.as_deref()?;
    let account = readers.account(s.client.class.account, &s.worker.shared.directory.accounts)?;
    let database = &readers.database;
    let is_there = !plan.reads.database || s.client.database.on_servers() == Some(database);
    // Asked again, whatever was read in the text: the account must have no right that the user has not.
    (is_there && s.client.may_read(run.catalog, database)).then_some((account, database))
}

/// Runs the statement on it; `None` if it must run on a connection of its own.
pub(super) async fn run(
    s: &mut Session,
    pipe: &Pipeline,
    shard: ShardId,
    run: Run<'_>,
) -> Result<Option<Outcome>, Stop> {
    let Some(bound) = run.bound else {
        let done = request(s, pipe, run.plan, |out| query::put(out, &[run.text])).await?;
        return Ok(done.map(|end| {
            let keeps = run.plan.traits.keeps_conditions;
            let mut outcome = learned(s, shard, end, keeps);
            if let Conditions::Unfetched(n @ 1..) = outcome.conditions {
                let mut d = Diagnostics::of_unfetched(n);
                let read = || ReadAgain {
                    shard,
                    text: run.text.into(),
                    settings: s.client.settings.plain.clone(),
                    database: s.client.database.on_servers().cloned(),
                };
                d.can_run_again(read, run.text.len());
                outcome.conditions = d.into();
            }
            outcome
        }));
    };
    Box::pin(execution(s, pipe, shard, run.plan, bound)).await
}

async fn execution(
    s: &mut Session,
    pipe: &Pipeline,
    shard: ShardId,
    plan: &CachedPlan,
    b: &Bound<'_>,
) -> Result<Option<Outcome>, Stop> {
    let Some(id) = statement(s, pipe, b.key, &b.statement.text).await? else {
        return Ok(None);
    };
    let execution = Execution {
        id,
        flags: 0,
        nulls: b.nulls,
        types: &b.types,
        values: b.values,
    };
    let done = request(s, pipe, plan, |out| execution.put(out)).await?;
    Ok(done.map(|end| learned(s, shard, end, plan.traits.keeps_conditions)))
}

/// Runs a request that `write` puts as packets; `None` if nothing of its answer came.
async fn request(
    s: &mut Session,
    pipe: &Pipeline,
    plan: &CachedPlan,
    write: impl FnOnce(&mut Vec<u8>),
) -> Result<Option<SlotEnd>, Stop> {
    if !pipe.submit(&s.slot, Expect::Result, write) {
        return Ok(None);
    }
    let worker = s.worker.clone();
    let _in_flight = worker.batching.begin();
    let mut in_parts = false;
    loop {
        let news = match slot_news(s).await {
            // Part of the answer is out, perhaps half a packet: an error cannot follow it.
            Err(_) if in_parts => return Err(Stop::Gone),
            news => news?,
        };
        match news {
            // The pipeline's account may have fewer rights than the user's own, which has the last word.
            SlotNews::Done(end) if end.failed && !in_parts && is_denied(s) => {
                s.slot.bytes.borrow_mut().clear();
                return Ok(None);
            }
            SlotNews::Done(end) => {
                let (took, fastest) = (end.service_us, pipe.fastest_us());
                let learned = &plan.eligibility;
                pipe.note_mean(learned.ran_pipelined(took, end.bytes, end.warnings, fastest));
                return Ok(Some(end));
            }
            SlotNews::Part => {
                in_parts = true;
                take_slot_bytes(s);
                s.io.flush().await.map_err(|_| Stop::Gone)?;
                s.slot.drained();
            }
            SlotNews::Stalled => plan.eligibility.stalled(),
            // The wait for a connection was as long as it may be: no second one.
            SlotNews::Refused(e) if e.is_exhaustion() => return Err(e.into()),
            SlotNews::Refused(_) => return Ok(None),
            // Nothing had come: a read may be run again, elsewhere.
            SlotNews::Lost(false) => {
                count(&s.worker.shared.metrics.retries);
                return Ok(None);
            }
            SlotNews::Lost(true) => return Err(Stop::Gone),
        }
    }
}

/// The error in the session's slot, if nothing came before it.
fn first_error(s: &Session) -> Option<ErrPacket> {
    let bytes = s.slot.bytes.borrow();
    let (_, payload, _) = wire::packet::split_packet(&bytes).ok()?;
    let is_error = payload.first() == Some(&0xff);
    is_error.then(|| ErrPacket::decode(payload).ok())?
}

fn is_denied(s: &Session) -> bool {
    first_error(s).is_some_and(|err| shard::account::is_denial(&err))
}

fn take_slot_bytes(s: &mut Session) {
    let mut bytes = s.slot.bytes.borrow_mut();
    s.io.put_raw(&bytes);
    bytes.clear();
}

/// What the session learns from the answer in its slot, which goes to the client.
/// `keeps` says that the statement leaves conditions as they are.
fn learned(s: &mut Session, shard: ShardId, end: SlotEnd, keeps: bool) -> Outcome {
    let mut outcome = Outcome {
        path: Path::Pipelined,
        found_rows: Some(end.rows),
        row_count: Some(-1),
        bytes: end.bytes,
        service_us: Some(end.service_us),
        shards: smallvec![shard],
        conditions: match end.warnings {
            0 if keeps => Conditions::Kept,
            0 => Conditions::Cleared,
            n => Conditions::Unfetched(n),
        },
        ..Default::default()
    };
    if end.failed {
        match first_error(s) {
            Some(err) => outcome.error = Some(Box::new(err)),
            None => outcome.conditions = Conditions::Unfetched(1),
        }
    }
    take_slot_bytes(s);
    outcome
}

/// Waits for news of the slot, and for the client's leaving or a KILL.
async fn slot_news(s: &mut Session) -> Result<SlotNews, Stop> {
    let (slot, io, info) = (&s.slot, &s.io, &s.client.info);
    let news = poll_fn(|cx| {
        if let Poll::Ready(news) = slot.poll_news(cx) {
            return Poll::Ready(Some(news));
        }
        while io.stream.poll_news(cx).is_ready() {
            match io.stream.peek() {
                Some(Peek::Closed) => return Poll::Ready(None),
                Some(Peek::Bytes) => break,
                None => {}
            }
        }
        info.register(cx.waker());
        match info.kill_state() {
            Kill::No => Poll::Pending,
            _ => Poll::Ready(None),
        }
    })
    .await;
    match news {
        Some(news) => Ok(news),
        None => {
            // The answer that still comes belongs to nobody: leave it the old slot.
            s.slot = Rc::default();
            count(&s.worker.shared.metrics.statements_cancelled);
            match s.client.info.kill_state() {
                Kill::Query => Err(SessionError::Interrupted.into()),
                _ => Err(Stop::Gone),
            }
        }
    }
}

/// The server's id of a prepared statement on a pipelined connection; prepared there if need be.
async fn statement(
    s: &mut Session,
    pipe: &Pipeline,
    key: u64,
    text: &[u8],
) -> Result<Option<u32>, Stop> {
    if let Some(id) = pipe.statement(key) {
        return Ok(Some(id));
    }
    let submitted = pipe.submit(&s.slot, Expect::Prepare, |out| prepare::put(out, text));
    if !submitted {
        return Ok(None);
    }
    loop {
        match slot_news(s).await? {
            SlotNews::Lost(_) | SlotNews::Refused(_) => return Ok(None),
            SlotNews::Part => s.slot.drained(),
            SlotNews::Stalled => {}
            SlotNews::Done(end) => {
                let bytes = std::mem::take(&mut *s.slot.bytes.borrow_mut());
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
