//! A change or a locking read of rows by their ids: a read without locks finds their shard, they are locked
//! there, and that shard alone runs the statement. The others would lock the gaps where these ids are not.

use super::all_or_nothing::all_or_nothing;
use super::side_lease::{Beside, UNCOMMITTED};
use super::streams::ServerConns;
use super::write::{self, Write};
use super::{Run, leased, row_locks};
use crate::session::waiting::unless_ended;
use crate::session::{Done, Outcome, Session, Stop};
use catalog::{KeyValue, ShardId};
use router::Forward;
use router::args::ParamRef;
use router::plan::named_rows::FindRoute;
use std::time::Duration;

/// A transaction of the statement's own takes none.
const SAVEPOINT: &str = "__shardwright_found";

/// Runs the statement on the shard of its rows. `None` if they are not all on one, or may leave it: nothing
/// was changed or sent to the client then.
pub(super) async fn run(
    s: &mut Session,
    f: &Forward,
    route: &FindRoute,
    run: Run<'_>,
) -> Option<Done> {
    let is_own = !s.branches.in_transaction() && s.client.settings.autocommit;
    // A transaction in vain would use up SET TRANSACTION.
    if is_own && s.branches.next.is_some() {
        return None;
    }
    let done = async {
        s.branches.check_aborted().await?;
        let Some(shard) = find(s, route).await? else {
            return Ok(None);
        };
        if is_own {
            return write_and_commit(s, f, (route, shard), run).await;
        }
        s.branches.transaction.open_explicitly();
        match lock(s, route, shard).await? {
            true => leased::run(s, shard, f.pin, run).await.map(Some),
            false => Ok(None),
        }
    };
    done.await.transpose()
}

async fn write_and_commit(
    s: &mut Session,
    f: &Forward,
    (route, shard): (&FindRoute, ShardId),
    run: Run<'_>,
) -> Result<Option<Outcome>, Stop> {
    let written = all_or_nothing(s, SAVEPOINT, async |s| {
        if !lock(s, route, shard).await? {
            return Ok(None);
        }
        let write = Write::same(&[shard], leased::request(s, run), false, f.traits);
        write::carry_out(s, write).await.map(Some)
    });
    Ok(written.await?.map(|carried| Outcome {
        // A shard's own id is not the statement's.
        insert_id: None,
        ..write::answer(s, [shard][..].into(), carried, run.more).0
    }))
}

/// The shard that has all the rows, with what open transactions have changed, the session's too.
async fn find(s: &mut Session, route: &FindRoute) -> Result<Option<ShardId>, Stop> {
    // Nobody waits for connections while holding others that nothing keeps.
    s.branches.release_idle();
    let is_full = |shard: &ShardId| s.worker.pool(*shard).is_ok_and(|pool| !pool.has_room());
    if s.branches.iter().any(|b| b.open) && route.shards.iter().any(is_full) {
        // Transactions that have all connections would each wait for one more, in every such statement.
        return Ok(None);
    }
    let counted = async {
        let mut beside = Beside::of(s, &route.shards, UNCOMMITTED).await?;
        for &shard in &route.shards {
            let conn = beside.server_conn(shard)?;
            conn.query(route.select.as_bytes()).await?;
            conn.flush().await?;
        }
        let mut found = Vec::new();
        for &shard in &route.shards {
            let conn = beside.server_conn(shard)?;
            let answer = conn.answered().await?;
            let rows = answer.raw_rows().map_err(|e| conn.broken(e))?.1.len();
            found.extend((rows > 0).then_some((shard, rows)));
        }
        Ok::<_, Stop>(found)
    };
    let wait = Duration::from_millis(s.worker.shared.pool.first_rows_wait_ms);
    let counted = tokio::time::timeout(wait, counted);
    // What is wrong with a shard or the table, the statement itself finds out.
    let Ok(Ok(found)) = unless_ended(&s.worker, &s.io, &s.client.info, counted).await? else {
        return Ok(None);
    };
    Ok(match found[..] {
        [(shard, rows)] if rows == route.rows => Some(shard),
        _ => None,
    })
}

/// True if all the rows are still there, now with locks, and stay under the statement.
async fn lock(s: &mut Session, route: &FindRoute, shard: ShardId) -> Result<bool, Stop> {
    let stays = |key: Option<&[KeyValue]>, _: ParamRef<'_>| route.keeps(key.unwrap_or_default());
    let staying = row_locks::lock(
        s,
        (&route.table, shard),
        (&route.locking, route.writes),
        stays,
    )
    .await?;
    Ok(staying == route.rows)
}
