//! Statements that select rows by a unique key without the sharding key. A global index or a non-locking read
//! suggests the rows' shard, the session confirms or locks them there, and only that shard runs the
//! statement. The other shards would take gap locks for the values that they do not have.

use super::global_keys::update_delete;
use crate::cached_plan::table_bits;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::row_streams::ServerConns;
use crate::exec::backend::side_connections::{SideConns, UNCOMMITTED, may_starve};
use crate::exec::lock::row_locks;
use crate::exec::operator::{Attempt, Execute, NoResult, Tree};
use crate::exec::transaction::atomic_statement::run_atomically;
use crate::exec::transaction::cross_shard_write;
use crate::exec::transaction::cross_shard_write::{Write, WriteResult, info_number};
use crate::session::locked_rows::LockedRow;
use crate::session::{ExecError, Outcome, Session};
use catalog::{KeyValue, ShardId, Table};
use router::QueryPlan;
use router::bind::lookup::LookupRoute;
use router::plan::global_keys::OwnerHint;

/// Savepoint name; unused, because the statement runs in an implicit transaction.
const SAVEPOINT: &str = "__shardwright_found";
const NOT_FOUND: NoResult = NoResult::Declined("the rows were not found on one shard");

impl Execute for LookupRoute {
    /// Runs the statement on the shard that has its rows. Declines if they are not all on one shard, or may
    /// move off it.
    async fn execute(&self, s: &mut Session, run: Run<'_>, tree: Tree<'_>) -> Attempt {
        let f = tree.plan;
        let is_implicit = !s.branches.in_transaction() && s.client.settings.autocommit;
        if is_implicit && s.branches.next.is_some() {
            return Err(NoResult::Declined("a miss would consume SET TRANSACTION"));
        }
        s.branches.check_aborted().await?;
        let shard = match locked_row(s, &self.select, run).map(|row| row.shard) {
            Some(shard) => shard,
            None => find_shard(s, self).await?.ok_or(NOT_FOUND)?,
        };
        let outcome = if self.locking.is_none() {
            read(s, f, self, shard, run).await?
        } else if f.tracked_change().is_some() {
            let lock = async |s: &mut Session| lock_rows(s, self, shard).await;
            Box::pin(update_delete::run(s, f, &[shard], run, lock)).await?
        } else if is_implicit {
            write_and_commit(s, f, self, shard, run).await?
        } else {
            run_in_transaction(s, f, self, shard, run).await?
        };
        outcome.ok_or(NOT_FOUND)
    }
}

fn locked_row<'s>(s: &'s Session, select: &str, run: Run<'_>) -> Option<&'s LockedRow> {
    s.branches
        .transaction
        .open()?
        .locked_rows
        .get(select, run.catalog)
}

/// Returns the only shard on which a plain read can find a row that the transaction has locked.
pub(crate) fn shard_of_reread(s: &Session, f: &QueryPlan, run: Run<'_>) -> Option<ShardId> {
    if s.branches.transaction.open()?.locked_rows.is_empty() {
        return None;
    }
    let select = f.unique_read(&run.route_context(s).args)?;
    let shard = locked_row(s, &select, run)?.shard;
    // The snapshot of another branch may be from a time when the row was there.
    (!s.branches.others_open(shard)).then_some(shard)
}

/// Locks the rows unless the transaction has done so before, and runs the statement.
async fn run_in_transaction(
    s: &mut Session,
    f: &QueryPlan,
    route: &LookupRoute,
    shard: ShardId,
    run: Run<'_>,
) -> Result<Option<Outcome>, ExecError> {
    s.branches.transaction.open_explicitly();
    let table = &route.table;
    let is_locked = locked_row(s, &route.select, run).is_some_and(|row| route.keeps(&row.key));
    // Set the table's rows aside, because any write makes the transaction forget them.
    let open = s.branches.transaction.open_mut();
    let mut rows = open
        .map(|open| open.locked_rows.take(&table.name))
        .unwrap_or_default();
    if !is_locked {
        let Some(keys) = lock_keys(s, route, shard).await? else {
            return Ok(None);
        };
        if let [key] = &keys[..]
            && !table.definition.non_transactional
        {
            let has_cascades = |t: &Table| {
                t.definition
                    .foreign_keys
                    .iter()
                    .any(|key| key.changes_rows())
            };
            rows.push(LockedRow {
                table: table.clone(),
                select: route.select.clone(),
                shard,
                key: key.clone(),
                depends_on: table_bits(
                    run.catalog,
                    std::slice::from_ref(&table.name),
                    has_cascades,
                ),
            });
        }
    }
    let outcome = leased::run(s, shard, f.pin, run).await?;
    if route.keeps_unique_keys
        && outcome.error.is_none()
        && let Some(open) = s.branches.transaction.open_mut()
    {
        open.locked_rows.extend(rows);
    }
    Ok(Some(outcome))
}

/// Runs a plain read on `shard` if the session sees the row there. Its snapshot may be older than the entry.
async fn read(
    s: &mut Session,
    f: &QueryPlan,
    route: &LookupRoute,
    shard: ShardId,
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
    route: &LookupRoute,
    shard: ShardId,
    run: Run<'_>,
) -> Result<Option<Outcome>, ExecError> {
    if can_write_unlocked(s, f, route) {
        let write = Write::same(&[shard], leased::request(s, run), false, f.flags);
        let result = cross_shard_write::execute_autocommit(s, write).await?;
        if result.ok.affected_rows > 0
            || info_number(&result.ok.info, 0).is_some_and(|matched| matched > 0)
        {
            return Ok(Some(respond(s, shard, result, run)));
        }
        // Only a lock tells whether the row has moved or fails another condition.
        s.branches.release_idle();
    }
    let written = run_atomically(s, SAVEPOINT, async |s| {
        if !lock_rows(s, route, shard).await? {
            return Ok(None);
        }
        let write = Write::same(&[shard], leased::request(s, run), false, f.flags);
        cross_shard_write::execute(s, write).await.map(Some)
    });
    Ok(written.await?.map(|result| respond(s, shard, result, run)))
}

/// Returns true if a write is complete when it matches a row, and can be repeated when it matches none.
fn can_write_unlocked(s: &Session, f: &QueryPlan, route: &LookupRoute) -> bool {
    let flags = f.flags;
    route.rows == 1
        && !route.assigns_sharding_key()
        && route.table.definition.triggers.is_empty()
        && !(flags.non_deterministic || flags.named_locks || flags.sequences)
        && s.branches.are_unused()
}

fn respond(s: &mut Session, shard: ShardId, result: WriteResult, run: Run<'_>) -> Outcome {
    Outcome {
        // A shard's local insert id is not the statement's.
        insert_id: None,
        ..cross_shard_write::respond(s, [shard][..].into(), result, run.more)
    }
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
    let Ok(Ok(found)) = s.cancellable(counted).await? else {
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
    Ok(lock_keys(s, route, shard).await?.is_some())
}

/// Like [`lock_rows`], but returns the rows' sharding keys in place of true.
async fn lock_keys(
    s: &mut Session,
    route: &LookupRoute,
    shard: ShardId,
) -> Result<Option<Vec<Vec<KeyValue>>>, ExecError> {
    let locking = route.locking.as_deref().unwrap_or_default();
    let keys = row_locks::lock(s, &route.table, shard, (locking, route.writes)).await?;
    let all_stay = keys.len() == route.rows && keys.iter().all(|key| route.keeps(key));
    Ok(all_stay.then_some(keys))
}
