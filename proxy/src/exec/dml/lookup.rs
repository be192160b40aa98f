//! Statements that select rows by a unique key without the sharding key. A global index or a non-locking read
//! suggests the rows' shard, the session confirms or locks them there, and only that shard runs the
//! statement. The other shards would take gap locks for the values that they do not have.

use super::global_keys::update_delete;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::row_streams::ServerConns;
use crate::exec::backend::side_connections::{SideConns, UNCOMMITTED, may_starve};
use crate::exec::lock::row_locks;
use crate::exec::transaction::atomic_statement::run_atomically;
use crate::exec::transaction::cross_shard_write;
use crate::exec::transaction::cross_shard_write::Write;
use crate::session::cancellation::cancellable;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use catalog::{KeyValue, ShardId};
use router::QueryPlan;
use router::global_keys::OwnerHint;
use router::plan::routing::lookup::LookupRoute;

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
        if route.locking.is_none() {
            return read(s, f, (route, shard), run).await;
        }
        if f.tracked_change().is_some() {
            let lock = async |s: &mut Session| lock_rows(s, route, shard).await;
            return Box::pin(update_delete::run(s, f, &[shard], run, lock)).await;
        }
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

/// Runs a plain read on `shard` if the session sees the row there. Its snapshot may be older than the entry.
async fn read(
    s: &mut Session,
    f: &QueryPlan,
    (route, shard): (&LookupRoute, ShardId),
    run: Run<'_>,
) -> Result<Option<Outcome>, ExecError> {
    s.branches.begin_cross_shard_read(&s.client);
    match leased::query_rows(s, shard, &route.select).await {
        Ok(found) if found.rows.is_empty() => Ok(None),
        Ok(_) => leased::run(s, shard, f.pin, run).await.map(Some),
        Err(error) => {
            s.check_after_error(&[shard]).await;
            Err(error)
        }
    }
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
    let entry_shard = route
        .entry
        .as_ref()
        .map(|(shard, _)| std::slice::from_ref(shard));
    if may_starve(s, entry_shard.unwrap_or(&route.shards)) {
        return Ok(None);
    }
    let counted = async {
        if let Some((shard, select)) = &route.entry {
            let mut conns = SideConns::of(s, &[*shard], UNCOMMITTED).await?;
            let conn = conns.server_conn(*shard)?;
            let (_, entries) = conn.run(select).await?.rows().map_err(|e| conn.broken(e))?;
            let owner = entries.into_iter().flatten().flatten().map(OwnerHint);
            let owner = owner.filter_map(|hint| hint.shard(&route.table));
            return Ok(owner.map(|shard| (shard, 1)).collect());
        }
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
    let wait = s.worker.shared.pool.probe_wait_ms.millis();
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
    let stays = |key: Option<&[KeyValue]>| route.keeps(key.unwrap_or_default());
    let staying = row_locks::lock(
        s,
        (&route.table, shard),
        (route.locking.as_deref().unwrap_or_default(), route.writes),
        stays,
    )
    .await?;
    Ok(staying == route.rows)
}
