//! A read on several shards: all work at once, and their rows follow each other.

use super::relay::{Part, RelayOptions};
use super::{Run, key_moves, leased, write};
use crate::session::diagnostics::{self, Diagnostics};
use crate::session::outcome::Path;
use crate::session::{Done, Outcome, Session, Stop};
use crate::worker::lock_waits;
use catalog::ShardId;
use std::cell::Cell;
use std::rc::Rc;
use wire::caps::SERVER_STATUS_IN_TRANS;
use wire::reply::{OkPacket, put_eof};

/// Sends the statement to each shard and passes the rows on, one shard's after the other's.
pub(crate) async fn run(s: &mut Session, shards: &[ShardId], run: Run<'_>) -> Done {
    if s.branches.move_watch.is_some() {
        return Box::pin(run_with(s, shards, run, async |_| Ok(()))).await;
    }
    Ok(pass_rows(s, shards, Part::Last, run).await?.0)
}

/// The same, but the answer does not end before `behind` has run, whose error takes the place of that end.
pub(super) async fn run_with(
    s: &mut Session,
    shards: &[ShardId],
    run: Run<'_>,
    behind: impl AsyncFnOnce(&mut Session) -> Result<(), Stop>,
) -> Done {
    let (outcome, warnings) = pass_rows(s, shards, Part::Middle, run).await?;
    if outcome.error.is_none() {
        behind(s).await?;
        key_moves::check(s)?;
        let (status, capabilities) = (s.status() | run.more, s.io.capabilities);
        let ok = OkPacket {
            status,
            warnings,
            ..OkPacket::default()
        };
        s.io.put_with(|out| match s.client.class.deprecate_eof {
            true => ok.encode(out, 0xfe, capabilities),
            false => put_eof(out, warnings, status),
        });
    }
    Ok(outcome)
}

/// Gives the warnings too. `last_part` is that of the last shard, unless it is the only one.
async fn pass_rows(
    s: &mut Session,
    shards: &[ShardId],
    last_part: Part,
    run: Run<'_>,
) -> Result<(Outcome, u16), Stop> {
    send(s, shards, run).await?;
    let watch = s.watch_lock_waits();
    let deadlock = watch.as_ref().map(lock_waits::Watch::gives_way);
    let mut outcome = Outcome {
        path: Path::Several,
        shards: shards.into(),
        row_count: Some(-1),
        ..Default::default()
    };
    let (mut rows, mut warnings, last) = (0, 0u16, shards.len() - 1);
    let mut columns: Option<Rc<[u8]>> = None;
    for (i, &shard) in shards.iter().enumerate() {
        let part = match i {
            0 => Part::First,
            i if i == last => last_part,
            _ => Part::Middle,
        };
        let options = RelayOptions {
            part,
            status_set: run.more,
            warnings_before: warnings,
            columns: columns.clone(),
            deadlock: deadlock.clone(),
            ..Default::default()
        };
        let end = leased::relay_on(s, shard, options).await?;
        outcome.bytes += end.bytes;
        if let Some(err) = end.err {
            // The other answers are on their way: take them, or their connections were lost.
            discard(s, &shards[i + 1..], deadlock).await?;
            outcome.error = Some(Box::new(err));
            if lock_waits::gave_way(watch).await {
                s.branches.rollback_all().await;
            }
            // Each of them may have ended its part of the transaction.
            s.check_after_error(shards).await;
            return Ok((outcome, warnings));
        }
        columns = columns.or_else(|| Some(end.columns.into()));
        s.branches.held(shard)?.open = end.status & SERVER_STATUS_IN_TRANS != 0;
        rows += end.rows;
        warnings = warnings.saturating_add(end.warnings);
    }
    outcome.found_rows = Some(rows);
    let mut diagnostics = Diagnostics::default();
    if warnings > 0 {
        for &shard in shards {
            let more = diagnostics::fetch(s.branches.held(shard)?.conn()?).await?;
            diagnostics.add(more);
        }
    }
    outcome.conditions = diagnostics.into();
    if !s.branches.in_transaction() {
        s.branches.next = None;
    }
    Ok((outcome, warnings))
}

/// Sends the statement to each shard, in ascending order, so that two sessions never wait for each other's
/// connections.
pub(super) async fn send(s: &mut Session, shards: &[ShardId], run: Run<'_>) -> Result<(), Stop> {
    let request = leased::request(s, run);
    let traits = run.plan.traits;
    leased::acquire_all(s, shards, traits).await?;
    let time = write::common_time(s).filter(|_| traits.clock);
    for (n, &shard) in shards.iter().enumerate() {
        let queued = leased::send(s, shard, &request, (traits, time.as_deref())).await?;
        if let Err(err) = queued {
            // Those before it knew the statement, and answer.
            discard(s, &shards[..n], None).await?;
            s.check_after_error(&shards[..=n]).await;
            return Err(Stop::Server(err));
        }
        let sent = s.branches.held(shard)?.conn()?.flush().await;
        if let Err(e) = sent {
            return Err(s.branches.abort(e).await);
        }
    }
    Ok(())
}

async fn discard(
    s: &mut Session,
    shards: &[ShardId],
    deadlock: Option<Rc<Cell<bool>>>,
) -> Result<(), Stop> {
    for &shard in shards {
        let options = RelayOptions {
            part: Part::Discard,
            deadlock: deadlock.clone(),
            ..Default::default()
        };
        leased::relay_on(s, shard, options).await?;
    }
    Ok(())
}
