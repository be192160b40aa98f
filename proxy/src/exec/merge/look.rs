//! The first rows of a locking read, read without locks. That runs beside the session's transaction, whose
//! snapshot it would fix.

use super::request::{ROW_BYTES_MAX, request};
use super::rows::{End, Merge, Taken};
use crate::exec::side_lease::{Beside, UNCOMMITTED};
use crate::exec::streams::{ServerConns, Streams};
use crate::exec::{Run, write};
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use router::plan::merge::{ColumnAt, LockingRead, MergeRoute};
use shard::RowStream;
use std::time::Duration;

/// The first `rows` of a table, with their literals.
pub(super) async fn with_literals(
    s: &mut Session,
    (route, table): (&MergeRoute, &LockingRead),
    rows: u64,
    run: Run<'_>,
) -> Result<Option<Taken>, Stop> {
    let wider = MergeRoute {
        text: table.with_literals(rows),
        hidden: route.hidden + 1,
        literals: Some(ColumnAt::Hidden(route.hidden)),
        offset: rows,
        limit: Some(0),
        ..route.clone()
    };
    look(s, (&wider, &wider.text), UNCOMMITTED, run).await
}

/// The rows that a text gives under an isolation level; `None` if that is not known.
pub(super) async fn look(
    s: &mut Session,
    (route, text): (&MergeRoute, &[u8]),
    level: &str,
    run: Run<'_>,
) -> Result<Option<Taken>, Stop> {
    // Those who have the connections may all wait for one more.
    let wait = Duration::from_millis(s.worker.shared.pool.first_rows_wait_ms);
    let leased = tokio::time::timeout(wait, Beside::of(s, &route.shards, level));
    let Ok(Ok(mut beside)) = unless_ended(&s.worker, &s.io, &s.client.info, leased).await? else {
        return Ok(None);
    };
    let mark = s.io.mark();
    let taken = merged(s, &mut beside, (route, text), run).await;
    s.io.rewind(mark);
    match taken {
        Ok(taken) => Ok(Some(taken)),
        Err(End::Stop(stop @ (Stop::Gone | Stop::Error(_)))) => Err(stop),
        // What a server has against the statement, it says again.
        Err(_) => Ok(None),
    }
}

async fn merged(
    s: &mut Session,
    beside: &mut Beside,
    (route, text): (&MergeRoute, &[u8]),
    run: Run<'_>,
) -> Result<Taken, End> {
    let request = request(s, text, route, run);
    let time = write::common_time(s).filter(|_| run.plan.traits.clock);
    let mut streams = Streams::default();
    let sent = async {
        for &shard in &route.shards {
            let conn = beside.server_conn(shard)?;
            if let Some(time) = &time {
                conn.plan_clock(time);
            }
            request.queue(conn).await?.map_err(Stop::Server)?;
            conn.flush().await?;
            streams.add(shard, RowStream::new(conn, ROW_BYTES_MAX));
        }
        Ok::<_, Stop>(())
    };
    unless_ended(&s.worker, &s.io, &s.client.info, sent).await??;
    let client = (&*s.worker, &mut s.io, &*s.client.info);
    let mut merge = Merge::of(client, beside, &mut streams, 0, false);
    merge.held_back = Some(&[]);
    let done = merge.run(route, run.format()).await;
    let taken = merge.into_taken();
    if !matches!(done, Err(End::Stop(_))) {
        for n in 0..streams.len() {
            let drained = streams.drain(n, beside);
            unless_ended(&s.worker, &s.io, &s.client.info, drained).await??;
        }
    }
    if done.is_ok() && streams.warnings() > 0 && !run.plan.traits.skips_locked {
        // A shard that is asked for fewer rows would not come to those that it warns of.
        return Err(End::Ambiguous);
    }
    done.map(|_| taken)
}
