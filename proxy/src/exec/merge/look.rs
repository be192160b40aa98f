//! The first rows of a locking read, read without locks. That runs beside the session's transaction, whose
//! snapshot it would fix.

use super::request::{ROW_BYTES_MAX, request};
use super::rows::{End, Merge, Taken};
use crate::exec::isolation::isolation_variable;
use crate::exec::side_lease::SideLease;
use crate::exec::streams::{ServerConns, Streams};
use crate::exec::{Run, write};
use crate::session::waiting::unless_ended;
use crate::session::{Session, Stop};
use catalog::ShardId;
use errors::AvailabilityError;
use router::plan::merge::{ColumnAt, LockingRead, MergeRoute};
use shard::{RowStream, ServerConn, Settings, ShardError};
use std::rc::Rc;
use std::time::Duration;

pub(super) const COMMITTED: &str = "'READ-COMMITTED'";
pub(super) const UNCOMMITTED: &str = "'READ-UNCOMMITTED'";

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

/// Connections that are not the session's.
struct Beside(Vec<(ShardId, SideLease)>);

impl Beside {
    async fn of(s: &Session, shards: &[ShardId], settings: &Rc<Settings>) -> Result<Self, Stop> {
        let (database, mut leases) = (s.client.database.on_servers(), Vec::new());
        for &shard in shards {
            let pool = s.worker.pool(shard)?;
            let mut lease = pool.lease(s.client.class, settings, database).await?;
            lease.note_calls(&s.branches.calls, shard.0);
            lease.conn()?.plan_session(settings, database);
            leases.push((shard, SideLease(lease)));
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
