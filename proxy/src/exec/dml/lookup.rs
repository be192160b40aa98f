//! Writes and locking reads by an id that is not the sharding key. A non-locking read finds the rows' shard,
//! the rows are locked there, and only that shard runs the statement. The other shards would take gap locks
//! for the ids that they do not have.

use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::row_streams::ServerConns;
use crate::exec::backend::side_connections::{SideConns, UNCOMMITTED};
use crate::exec::lock::row_locks;
use crate::exec::transaction::atomic_statement::run_atomically;
use crate::exec::transaction::cross_shard_write;
use crate::exec::transaction::cross_shard_write::Write;
use crate::session::cancellation::cancellable;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use catalog::{KeyValue, ShardId};
use router::QueryPlan;
use router::args::ParamRef;
use router::plan::routing::lookup::LookupRoute;
use std::time::Duration;

/// Savepoint name; unused, because the statement runs in an implicit transaction.
const SAVEPOINT: &str = "__shardwright_found";

/// Runs the statement on the shard that has its rows. Returns `None`, with nothing changed or sent to the
/// client, if the rows are not all on one shard or may move off it.
pub(crate) async fn run(
    s: &mut Session,
    f: &QueryPlan,
    route: &LookupRoute,
    run: Run<'_>,
) -> Option<ExecResult> {
    let is_implicit = !s.branches.in_transaction() && s.client.settings.autocommit;
    // A failed attempt's transaction would consume SET TRANSACTION.
    if is_implicit && s.branches.next.is_some() {
        return None;
    }
    let done = async {
        s.branches.check_aborted().await?;
        let Some(shard) = find_shard(s, route).await? else {
            return Ok(None);
        };
        if is_implicit {
            return write_and_commit(s, f, (route, shard), run).await;
        }
        s.branches.transaction.open_explicitly();
        if lock_rows(s, route, shard).await? {
            leased::run(s, shard, f.pin, run).await.map(Some)
        } else {
            Ok(None)
        }
    };
    done.await.transpose()
}

async fn write_and_commit(
    s: &mut Session,
    f: &QueryPlan,
    (route, shard): (&LookupRoute, ShardId),
    run: Run<'_>,
) -> Result<Option<Outcome>, ExecError> {
    let written = run_atomically(s, SAVEPOINT, async |s| {
        if !lock_rows(s, route, shard).await? {
            return Ok(None);
        }
        let write = Write::same(&[shard], leased::request(s, run), false, f.flags);
        cross_shard_write::execute(s, write).await.map(Some)
    });
    Ok(written.await?.map(|result| Outcome {
        // A shard's local insert id is not the statement's.
        insert_id: None,
        ..cross_shard_write::respond(s, [shard][..].into(), result, run.more).0
    }))
}

/// Returns the shard that has all the rows. Reads uncommitted changes, including the session's own.
async fn find_shard(s: &mut Session, route: &LookupRoute) -> Result<Option<ShardId>, ExecError> {
    // Never wait for connections while holding idle ones.
    s.branches.release_idle();
    let is_full = |shard: &ShardId| s.worker.pool(*shard).is_ok_and(|pool| !pool.has_room());
    if s.branches.iter().any(|b| b.open) && route.shards.iter().any(is_full) {
        // If transactions hold all connections, each would wait for one more in every such statement.
        return Ok(None);
    }
    let counted = async {
        let mut conns = SideConns::of(s, &route.shards, UNCOMMITTED).await?;
        for &shard in &route.shards {
            let conn = conns.server_conn(shard)?;
            conn.query(route.select.as_bytes()).await?;
            conn.flush().await?;
        }
        let mut found = Vec::new();
        for &shard in &route.shards {
            let conn = conns.server_conn(shard)?;
            let result = conn.read_result().await?;
            let rows = result.raw_rows().map_err(|e| conn.broken(e))?.1.len();
            found.extend((rows > 0).then_some((shard, rows)));
        }
        Ok::<_, ExecError>(found)
    };
    let wait = Duration::from_millis(s.worker.shared.pool.probe_wait_ms);
    let counted = tokio::time::timeout(wait, counted);
    // The statement itself will report any problem with a shard or the table.
    let Ok(Ok(found)) = cancellable(&s.worker, &s.io, &s.client.info, counted).await? else {
        return Ok(None);
    };
    Ok(match found[..] {
        [(shard, rows)] if rows == route.rows => Some(shard),
        _ => None,
    })
}

/// Locks the rows. Returns true if all are still on the shard and the statement will not move them.
async fn lock_rows(
    s: &mut Session,
    route: &LookupRoute,
    shard: ShardId,
) -> Result<bool, ExecError> {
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
