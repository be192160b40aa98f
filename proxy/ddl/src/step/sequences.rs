//! The table option `AUTO_INCREMENT = n` of CREATE TABLE and ALTER TABLE. The metadata service allocates the
//! ids, so the value is forwarded to it. A sequence never decreases: a lower value takes a new one
//! (docs/decisions/auto-increment.md).

use super::entry::entry;
use super::publication::put_table;
use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::active_job::ActiveJob;
use catalog::job::DdlPhase;
use catalog::{Capability, Change, Placement, ShardId, Table, TableId};
use errors::InsertError;
use futures_util::future::try_join_all;
use meta_client::MetaError;
use std::sync::Arc;

fn uses_sequence(table: &Table) -> bool {
    let is_distributed = matches!(
        table.placement,
        Placement::Sharded(_) | Placement::Reference
    );
    is_distributed && table.auto_increment.is_some()
}

fn id_max(table: &Table) -> u64 {
    let column = table.auto_increment.as_ref();
    column.map_or(u64::MAX, |column| column.max)
}

/// Gives the sequence of the job's table the AUTO_INCREMENT value that the shards have.
pub(super) async fn adjust(cx: &DdlContext<'_>, job: &mut ActiveJob, may_lower: bool) -> DdlResult {
    if let Some(table) = restartable(cx, job).filter(|_| may_lower)
        && (is_restarted(job, &table)
            || next_id_on_shards(cx, &table).await? < next_leased_id(cx, &table).await?)
    {
        return restart(cx, job, &table).await;
    }
    let table = entry(cx, job).await?.table;
    follow_shards(cx, &table, may_lower).await
}

/// Raises the table's sequence to the highest AUTO_INCREMENT value on its shards. Warns if the statement
/// `may_lower` that value, and has.
pub(crate) async fn follow_shards(
    cx: &DdlContext<'_>,
    table: &Table,
    may_lower: bool,
) -> DdlResult {
    if !uses_sequence(table) {
        return Ok(());
    }
    let next = next_id_on_shards(cx, table).await?;
    if may_lower {
        let leased = next_leased_id(cx, table).await?;
        if next < leased {
            cx.report().warn(format!(
                "The AUTO_INCREMENT value of {} was not lowered, and may be up to {leased}. Set it in an \
                 ALTER TABLE of its own, without LOCK TABLES. Tables on PostgreSQL keep their value",
                table.name
            ));
        }
    }
    if next <= 1 {
        return Ok(());
    }
    let raise = Change::RaiseSequence {
        table: table.id,
        next,
    };
    match cx
        .host
        .meta()
        .submit(&cx.requester.user_name, raise, None)
        .await
    {
        // A rejection means that the sequence is already higher.
        Ok(_) | Err(MetaError::Rejected(_)) => {}
        Err(e) => return Err(InsertError::IdsUnavailable { why: e.to_string() }.into()),
    }
    cx.host.discard_ids_below(table.id, next).await
}

/// Restarts an exhausted sequence after TRUNCATE. Other sequences go on, because a restart holds up inserts
/// and leaves an entry in the metadata service.
pub(super) async fn reset_if_exhausted(cx: &DdlContext<'_>, job: &mut ActiveJob) -> DdlResult {
    match restartable(cx, job) {
        Some(table)
            if is_restarted(job, &table) || next_leased_id(cx, &table).await? >= id_max(&table) =>
        {
            restart(cx, job, &table).await
        }
        _ => Ok(()),
    }
}

/// Returns true if an earlier attempt of the job has begun to restart the table's sequence.
fn is_restarted(job: &ActiveJob, table: &Table) -> bool {
    table.id == TableId(job.id.0)
}

/// Returns the job's table if its sequence can be restarted. Statements that wait for the session's LOCK
/// TABLES may have old ids, and PostgreSQL has no counter that covers uncommitted rows.
fn restartable(cx: &DdlContext<'_>, job: &ActiveJob) -> Option<Arc<Table>> {
    cx.find(&job.plan.subject()).filter(|table| {
        uses_sequence(table)
            && cx
                .catalog()
                .placement_has(&table.placement, Capability::InnoDb)
            && !cx.requester.is_under_locks
    })
}

/// Gives the table the id of the job, and with it a new sequence, of which no proxy has any ids. Proxies do
/// not use that sequence until the job has left its first phase.
async fn restart(cx: &DdlContext<'_>, job: &mut ActiveJob, table: &Table) -> DdlResult {
    let table = Table {
        id: TableId(job.id.0),
        ..table.clone()
    };
    job.entry = None;
    // Protects the existing rows even if the job is cancelled by force.
    start_above_shards(cx, &table).await?;
    put_table(cx, job, DdlPhase::Applying, &table, &[]).await?;
    // The statements with ids from the old sequence have ended, and the shards have their rows.
    start_above_shards(cx, &table).await
}

async fn start_above_shards(cx: &DdlContext<'_>, table: &Table) -> DdlResult {
    let next = next_id_on_shards(cx, table).await?;
    // A server's counter stops at the maximum even if a row has that id.
    let next = next.saturating_add(u64::from(next == id_max(table)));
    lease_nothing(cx, table, next).await.map(drop)
}

/// Returns the lowest id that the metadata service has not leased to any proxy.
async fn next_leased_id(cx: &DdlContext<'_>, table: &Table) -> DdlResult<u64> {
    lease_nothing(cx, table, 0).await
}

/// Raises the sequence to `at_least` without telling the proxies, and returns its next id.
async fn lease_nothing(cx: &DdlContext<'_>, table: &Table, at_least: u64) -> DdlResult<u64> {
    let leased = cx.host.meta().lease_ids(table.id, at_least, 0);
    let unavailable = |e: MetaError| InsertError::IdsUnavailable { why: e.to_string() };
    Ok(leased.await.map_err(unavailable)?.end)
}

/// Returns the highest AUTO_INCREMENT value among the table's shards.
async fn next_id_on_shards(cx: &DdlContext<'_>, table: &Table) -> DdlResult<u64> {
    let mariadb = cx.flavor().mariadb;
    let on_shard = async |shard: ShardId| {
        cx.read_metadata(shard, async |conn| conn.next_id(&table.name, mariadb).await)
            .await
    };
    let found = try_join_all(cx.shards_of(table).into_iter().map(on_shard)).await?;
    Ok(found.into_iter().fold(1, u64::max))
}
