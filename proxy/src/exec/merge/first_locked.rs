//! A locking read with LIMIT locks the rows of its answer, not as many on every shard.
//!
//! A look without locks says how many rows each shard has in the answer. It runs beside the session's
//! transaction, whose snapshot it would fix. Rows may change before they are locked, so the answer is held
//! back until it is known to be right; otherwise every shard locks LIMIT rows after all.
//!
//! - Where gaps are locked (REPEATABLE READ, SERIALIZABLE), no new row may come in front of the answer's last
//!   one, on any shard. InnoDB locks a gap with the row behind it, so the other shards lock one row more.
//!   That row also proves that its shard has no further ones for the answer.
//! - Elsewhere the rows alone are locked, and two more looks must find them to be the first: one that sees
//!   what open transactions have added, and one that sees what they have taken away.

use super::request::{ROW_BYTES_MAX, request};
use super::rows::{End, Merge, Taken};
use crate::exec::Run;
use crate::exec::isolation::{isolation_level, isolation_variable};
use crate::exec::streams::{ServerConns, Streams};
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use catalog::ShardId;
use errors::AvailabilityError;
use router::plan::merge::{FirstLocked, MergeRoute};
use shard::{Lease, RowStream, ServerConn, Settings, ShardError};
use std::rc::Rc;
use std::time::Duration;

const COMMITTED: &str = "'READ-COMMITTED'";
const UNCOMMITTED: &str = "'READ-UNCOMMITTED'";

/// What each shard is asked for.
pub(super) struct Portions<'r> {
    pub first: &'r FirstLocked,
    /// Its LIMIT, in the order of the route's shards.
    pub limits: Vec<u64>,
    /// Each shard has a row in it that is the answer's last or comes behind that.
    locks_gaps: bool,
}

impl Portions<'_> {
    /// The limits that the merge must not go beyond; none where looks prove the answer.
    pub(super) fn proving_limits(&self) -> &[u64] {
        if self.locks_gaps { &self.limits } else { &[] }
    }
}

/// Looks where the rows are; `None` if every shard is to be asked for all.
pub(super) async fn portions<'r>(
    s: &mut Session,
    route: &'r MergeRoute,
    run: Run<'_>,
) -> Result<Option<Portions<'r>>, Stop> {
    // Other connections would wait for the session's own locks on tables.
    let has_tables = s.branches.locked().next().is_some();
    let Some(first) = route.first_locked.as_ref().filter(|_| !has_tables) else {
        return Ok(None);
    };
    let locks_gaps = locks_gaps(s);
    // The session's own changes count; without gaps, it must wait for rows that others are taking away.
    let level = if locks_gaps { UNCOMMITTED } else { COMMITTED };
    let taken = look(s, (route, first), level, run).await?;
    // With fewer, all rows are in the answer.
    let Some(taken) = taken.filter(|t| t.keys.len() as u64 == first.rows) else {
        return Ok(None);
    };
    let counts = taken.counts.iter().enumerate();
    let limits = counts.map(|(n, rows)| rows + u64::from(locks_gaps && n != taken.last));
    Ok(Some(Portions {
        first,
        limits: limits.collect(),
        locks_gaps,
    }))
}

/// Makes sure that no shard has a row in front of those that are locked now.
pub(super) async fn prove(
    s: &mut Session,
    (route, portions): (&MergeRoute, &Portions<'_>),
    locked: &Taken,
    run: Run<'_>,
) -> Result<(), End> {
    if portions.locks_gaps {
        return Ok(());
    }
    for level in [UNCOMMITTED, COMMITTED] {
        let seen = look(s, (route, portions.first), level, run).await?;
        if seen.is_none_or(|seen| seen.keys != locked.keys) {
            return Err(End::Unproven);
        }
    }
    Ok(())
}

/// True unless the session has asked for READ COMMITTED or READ UNCOMMITTED.
fn locks_gaps(s: &Session) -> bool {
    let level = isolation_level(s);
    !level.is_some_and(|level| level.to_ascii_uppercase().contains("COMMITTED"))
}

/// The rows that the statement would give under an isolation level; `None` if that is not known.
async fn look(
    s: &mut Session,
    (route, first): (&MergeRoute, &FirstLocked),
    level: &str,
    run: Run<'_>,
) -> Result<Option<Taken>, Stop> {
    let mut settings = (*s.client.settings.plain).clone();
    settings.set("autocommit", "DEFAULT");
    settings.set(isolation_variable(s), level);
    // An ALTER TABLE may wait for the session's transaction, and this would wait behind it.
    settings.set("lock_wait_timeout", "1");
    let settings = s.worker.intern(settings);
    // Those who have the connections may all wait for one more.
    let wait = Duration::from_millis(s.worker.shared.pool.first_rows_wait_ms);
    let leased = tokio::time::timeout(wait, Beside::of(s, &route.shards, &settings));
    let Ok(Ok(mut beside)) = unless_ended(&s.worker, &s.io, &s.client.info, leased).await? else {
        return Ok(None);
    };
    let mark = s.io.mark();
    let taken = merged(s, &mut beside, (route, first), run).await;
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
    (route, first): (&MergeRoute, &FirstLocked),
    run: Run<'_>,
) -> Result<Taken, End> {
    let request = request(s, &first.looking(), route, run);
    let mut streams = Streams::default();
    let sent = async {
        for &shard in &route.shards {
            let conn = beside.server_conn(shard)?;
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
    let taken = merge.taken;
    if !matches!(done, Err(End::Stop(_))) {
        for n in 0..streams.len() {
            let drained = streams.drain(n, beside);
            unless_ended(&s.worker, &s.io, &s.client.info, drained).await??;
        }
    }
    done.map(|_| taken)
}

/// Connections that are not the session's.
struct Beside(Vec<(ShardId, Lease)>);

impl Beside {
    async fn of(s: &Session, shards: &[ShardId], settings: &Rc<Settings>) -> Result<Self, Stop> {
        let (database, mut leases) = (s.client.database.on_servers(), Vec::new());
        for &shard in shards {
            let pool = s.worker.pool(shard)?;
            let mut lease = pool.lease(s.client.class, settings, database).await?;
            lease.note_calls(&s.branches.calls, shard.0);
            lease.conn()?.plan_session(settings, database);
            leases.push((shard, lease));
        }
        Ok(Self(leases))
    }
}

impl ServerConns for Beside {
    fn server_conn(&mut self, shard: ShardId) -> Result<&mut ServerConn, Stop> {
        let lease = self.0.iter_mut().find(|(s, _)| *s == shard);
        let (_, lease) = lease.ok_or(ShardError::from(AvailabilityError::Disconnected))?;
        Ok(lease.conn()?)
    }
}
