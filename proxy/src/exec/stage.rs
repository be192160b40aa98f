//! A write that no shard can do with its own rows alone: it runs on copies, and what it changed there is then
//! changed on the shards.
//!
//! The copies stand in for the real tables as in a gather, and are made of rows that the session's own
//! transaction has locked. The engine does what the statement says, checks, warns and counts; each row that
//! differs then goes to its shard by primary key, or is inserted there.

mod added;
mod changed;
mod differing;
mod in_order;
mod in_turn;
mod place;
mod reported;
mod returned;
mod writer;

use self::reported::Reported;
use super::all_or_nothing::all_or_nothing;
use super::gather::answer::answer_by;
use super::gather::fill::{create_of, target_of};
use super::gather::scratch::{Scratch, copying};
use super::gather::source::Sources;
use super::gather::{request, rows};
use super::relay::{Part, RelayOptions, relay};
use super::write::common_time;
use super::{Run, leased};
use crate::session::diagnostics::{self, Diagnostics};
use crate::session::outcome::Path;
use crate::session::settings::is_on;
use crate::session::waiting::{Ending, unless_ended};
use crate::session::{Done, Outcome, Session, Stop};
use catalog::{Placement, ShardId, Table};
use errors::{TransactionError, WriteError};
use router::plan::staged::{Cascaded, Changing, StageRoute, Staged, StagedEffect};
use shard::{COPIED_ROW_BYTES_MAX, RowStream, ServerConn, ShardError, StreamEnd};
use wire::reply::OkPacket;

/// Savepoint around the changes, where the client has a transaction open.
const SAVEPOINT: &str = "__shardwright_stage";

/// Runs the statement.
pub(super) async fn run(s: &mut Session, route: &StageRoute, run: Run<'_>) -> Done {
    leased::check_local_file(s, run)?;
    let mut reported = all_or_nothing(s, SAVEPOINT, async |s| to_limit(s, route, run).await).await;
    if route.staged.ignores && reported.as_ref().is_err_and(differing::is_duplicate) {
        // A row that was not copied is in the way of one that IGNORE would leave as it is.
        let whole = route.with_whole_targets();
        let again = all_or_nothing(s, SAVEPOINT, async |s| to_limit(s, &whole, run).await);
        reported = Box::pin(again).await;
    }
    let reported = reported.map_err(|stop| differing::unless_ignored(&route.staged, stop))?;
    if let Some((mut scratch, request)) = reported.scratch {
        s.client.info.set_written(true);
        let answered = answer_by(s, &mut scratch, (&request, reported.ok.warnings), run).await;
        s.client.info.set_written(false);
        let mut outcome = answered.map_err(behind_the_changes)?;
        if reported.ok.warnings > 0 {
            outcome.conditions = reported.diagnostics.into();
        }
        outcome.insert_id = reported.insert_id.or(outcome.insert_id);
        outcome.bytes += reported.bytes;
        outcome.shards = route.copies.shards();
        scratch.close(&s.worker).await;
        return Ok(outcome);
    }
    let outcome = Outcome {
        path: Path::Several,
        row_count: Some(reported.ok.affected_rows as i64),
        insert_id: reported.insert_id,
        conditions: reported.diagnostics.into(),
        bytes: reported.bytes,
        shards: route.copies.shards(),
        ..Default::default()
    };
    s.put_ok(reported.ok, run.more);
    Ok(outcome)
}

/// Any other error would make a client repeat what is done.
fn behind_the_changes(stop: Stop) -> Stop {
    let cause = match stop {
        Stop::Gone => return stop,
        Stop::Server(err) => err.message,
        Stop::Error(error) => error.to_string(),
    };
    TransactionError::ReturnedRowsLost { cause }.into()
}

/// Where a cascade has taken rows of a DELETE with LIMIT, a server goes on to as many others.
async fn to_limit(s: &mut Session, route: &StageRoute, run: Run<'_>) -> Result<Reported, Stop> {
    let mut reported = on_copies(s, route, run, u64::MAX).await?;
    while reported.cascaded > 0 && route.staged.order.cascaded == Cascaded::Replaced {
        let further = Box::pin(on_copies(s, route, run, reported.cascaded)).await?;
        reported.ok.affected_rows += further.ok.affected_rows;
        reported.bytes += further.bytes;
        reported.cascaded = further.cascaded;
    }
    Ok(reported)
}

/// No more than `rows_max` of the rows that go from the copies go from the shards.
async fn on_copies(
    s: &mut Session,
    route: &StageRoute,
    run: Run<'_>,
    rows_max: u64,
) -> Result<Reported, Stop> {
    check_read_only(s, route).await?;
    let mut scratch = Scratch::open(s, route.copies.scratch, run.plan.traits).await?;
    let (bytes, changing) = stand_ins(s, &mut scratch, route, run).await?;
    let answered = match run.plan.traits.loads {
        true => load(s, &mut scratch, run).await,
        false => answer(s, &mut scratch, &route.staged, run).await,
    };
    let (mut ok, diagnostics) = differing::unless_for_trigger(&route.staged, answered)?;
    if route.staged.upsert.is_some() {
        // It is the number of a row of the stand-in.
        ok.last_insert_id = 0;
    }
    // New rows of a stand-in have ids of their own.
    let insert_id = match route.staged.effect {
        StagedEffect::Changed if run.plan.traits.sets_last_insert_id => {
            scratch.conn()?.last_insert_id().await?
        }
        _ => None,
    };
    let mut reported = Reported {
        insert_id,
        ok,
        diagnostics,
        bytes,
        cascaded: 0,
        scratch: None,
    };
    let settings = copying(&s.worker);
    scratch.conn()?.plan_session(&settings, None);
    for one in &changing {
        match (&route.staged.effect, &route.staged.row_by_row) {
            (StagedEffect::Changed, Some(rows)) => {
                in_turn::write(s, &mut scratch, one, (rows, run), &mut reported).await?;
            }
            (StagedEffect::Changed, None) => {
                let staged = (&route.staged, rows_max);
                let written = changed::write(s, &mut scratch, one, staged, run).await;
                // What cannot be taken back is not tried again.
                reported.cascaded += written.map_err(|stop| {
                    match changing.iter().all(|c| c.target.is_transactional) {
                        true => stop,
                        false => differing::unless_ignored(&route.staged, stop),
                    }
                })?;
            }
            (StagedEffect::Added(added), _) => {
                added::write(s, &mut scratch, one, (added, run), &mut reported).await?;
            }
        }
    }
    let affected = &mut reported.ok.affected_rows;
    *affected = rows_max.min(*affected).saturating_sub(reported.cascaded);
    with_returned(s, scratch, (route, &changing), run, reported).await
}

/// Keeps the copies if the client gets rows of them.
async fn with_returned(
    s: &mut Session,
    mut scratch: Scratch,
    (route, changing): (&StageRoute, &[Changing]),
    run: Run<'_>,
    mut reported: Reported,
) -> Result<Reported, Stop> {
    let returned = match (&route.staged.effect, changing.first()) {
        (StagedEffect::Added(added), Some(one)) => returned::request(one, added, run),
        _ if route.staged.returning => {
            for sql in changing.iter().flat_map(Changing::keep_what_went) {
                scratch.conn()?.run(&sql).await?;
            }
            let same = request::on_copies(s, &mut scratch, run).await?;
            Some(returned::of_delete(s, same, run, &mut reported.ok)?)
        }
        _ => None,
    };
    match returned {
        Some(request) => reported.scratch = Some((scratch, request)),
        None => scratch.close(&s.worker).await,
    }
    Ok(reported)
}

/// In a READ ONLY transaction a server refuses a change even if no row would change, which the copies do not.
async fn check_read_only(s: &mut Session, route: &StageRoute) -> Result<(), Stop> {
    let of_session = s.client.settings.all.get("tx_read_only");
    let of_session = of_session.or_else(|| s.client.settings.all.get("transaction_read_only"));
    let open = s
        .branches
        .transaction
        .open()
        .and_then(|o| o.begin.read_only);
    let next = s.branches.next.as_ref().and_then(|n| n.read_only);
    if !open.or(next).unwrap_or(of_session.is_some_and(is_on)) {
        return Ok(());
    }
    for table in &route.staged.targets {
        let (shard, name) = (home(table, route.copies.scratch), table.name.quoted());
        let acquired = s.branches.acquire(&s.worker, &s.client, shard, false);
        let conn = acquired.await?.conn()?;
        conn.check_writable(&name).await?;
    }
    Ok(())
}

/// A shard that has a table.
fn home(table: &Table, any: ShardId) -> ShardId {
    match &table.placement {
        Placement::Single(s) | Placement::View(s) => *s,
        Placement::Reference => any,
        Placement::Sharded(s) => s.shards().first().copied().unwrap_or(any),
    }
}

/// Copies the rows, and makes empty stand-ins of tables that are only written.
async fn stand_ins(
    s: &mut Session,
    scratch: &mut Scratch,
    route: &StageRoute,
    run: Run<'_>,
) -> Result<(usize, Vec<Changing>), Stop> {
    let staged = &route.staged;
    let copies = &route.copies;
    let mut filled = rows::copy(s, scratch, (copies, Some(staged)), run).await?;
    let (steps, thread) = (s.branches.steps.clone(), scratch.thread());
    let (worker, client, branches) = (&s.worker, &s.client, &mut s.branches);
    let work = async {
        for table in &staged.targets {
            let name = &table.name;
            if filled.targets.iter().any(|(n, _)| n == name) {
                continue;
            }
            let shard = home(table, copies.scratch);
            let mut sources = Sources::new(worker, client, branches, (1, false));
            let create = create_of(&mut sources, shard, name).await?;
            let target = target_of((&create, worker.flavor.get()), name, staged)?;
            scratch
                .create(name, &target.columns, &target.create)
                .await?;
            filled.targets.push((name.clone(), target));
        }
        let mut changing = Vec::new();
        for (name, target) in filled.targets {
            let Some(table) = staged.targets.iter().find(|t| t.name == name) else {
                continue;
            };
            let mut one = Changing {
                table: table.clone(),
                target,
                copied: 0,
            };
            let changes = staged.effect == StagedEffect::Changed;
            if changes {
                changed::keep_before(scratch, &one, &staged.order).await?;
            }
            if !changes || staged.upsert.is_some() {
                let last = scratch.conn()?.run(&one.last_row()).await?;
                one.copied = last.number().unwrap_or(0);
            }
            changing.push(one);
        }
        changing.sort_by_key(|c| staged.targets.iter().position(|t| t.id == c.table.id));
        Ok((filled.bytes, changing))
    };
    let done = steps.wait((worker, &s.io, client), thread, work).await;
    s.branches.after_steps(client, done).await
}

/// LOAD DATA LOCAL: the client's file goes to the server that has the stand-in.
async fn load(
    s: &mut Session,
    scratch: &mut Scratch,
    run: Run<'_>,
) -> Result<(OkPacket, Diagnostics), Stop> {
    let (pool, _) = scratch.origin()?;
    let conn = scratch.conn()?;
    conn.plan_session(&s.client.settings.all, s.client.database.on_servers());
    run.request().queue(conn).await?.map_err(Stop::Server)?;
    let max = s.worker.shared.pool.load_bytes_max;
    let options = RelayOptions {
        part: Part::File,
        file_bytes_max: max,
        ..Default::default()
    };
    let relayed = relay(&mut s.io, conn, &s.client.info, options, &pool).await;
    let end = relayed.map_err(|e| leased::relay_failed(e, conn))?;
    if end.file_bytes > max {
        return Err(WriteError::LoadLimit { max }.into());
    }
    match end.err {
        Some(err) => Err(Stop::Server(err)),
        None => told(conn, end.ok).await,
    }
}

/// The OK packet with the warnings behind it.
async fn told(
    conn: &mut ServerConn,
    ok: Option<OkPacket>,
) -> Result<(OkPacket, Diagnostics), Stop> {
    let ok = ok.unwrap_or_default();
    let diagnostics = match ok.warnings {
        0 => Diagnostics::default(),
        _ => diagnostics::fetch(conn).await?,
    };
    Ok((ok, diagnostics))
}

/// Runs the client's statement on the copies.
async fn answer(
    s: &mut Session,
    scratch: &mut Scratch,
    staged: &Staged,
    run: Run<'_>,
) -> Result<(OkPacket, Diagnostics), Stop> {
    let mut request = request::on_copies(s, scratch, run).await?;
    if staged.row_by_row.is_some() {
        request = in_turn::request(s, &request, run)?;
        // Its triggers will have the same.
        scratch.set_time(common_time(s));
    }
    let (_, login) = scratch.origin()?;
    let conn = scratch.conn_for(&s.client)?;
    if run.plan.traits.last_insert_id {
        conn.plan_last_insert_id(s.client.last.insert_id);
    }
    let queued = unless_ended(&s.worker, &s.io, &s.client.info, request.queue(conn)).await?;
    queued?.map_err(Stop::Server)?;
    let ending = Ending::with_client(login, conn.thread_id);
    conn.flush().await?;
    let mut rows = RowStream::new(conn, COPIED_ROW_BYTES_MAX);
    let answer = async {
        // Those of RETURNING come again, once their shards have the change.
        let mut count = 0;
        while rows.next(conn).await? {
            count += 1;
        }
        Ok::<_, ShardError>(count)
    };
    let affected_rows = ending.waits(&s.io, &s.client.info, answer).await?;
    match rows.end() {
        Some(StreamEnd::Err(err)) => Err(Stop::Server(err.clone())),
        Some(StreamEnd::Ok(ok)) => told(conn, Some(ok.clone())).await,
        Some(StreamEnd::Rows(end)) => {
            let ok = OkPacket {
                affected_rows,
                warnings: end.warnings,
                ..OkPacket::default()
            };
            told(conn, Some(ok)).await
        }
        None => Ok(Default::default()),
    }
}
