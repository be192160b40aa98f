//! Makes the fetch of a view for a write lock the rows of the view's base tables.

use super::source::Sources;
use super::temp_tables::temp_table_error;
use crate::session::ExecError;
use router::bind::gather::schedule::TableRead;
use router::plan::select::gather::view_locks::ViewLocking;
use shard::ServerConn;

/// Returns the read to send instead of `read`, if the clause `lock` would not reach through its view.
pub(super) async fn expanded_read<'r>(
    sources: &mut Sources<'_>,
    read: &TableRead<'r>,
    lock: &[u8],
) -> Result<Option<TableRead<'r>>, ExecError> {
    let view = &read.copied.table;
    let locking = view.view_locking.as_ref().filter(|_| !lock.is_empty());
    let (Some(locking), Some(shard)) = (locking, read.shards.first()) else {
        return Ok(None);
    };
    if matches!(locking, ViewLocking::Merged(_)) {
        let mariadb = sources.worker.flavor.get().mariadb;
        let merges = async |conn: &mut ServerConn| conn.merges_view(&view.name, mariadb).await;
        if sources
            .conn(*shard)
            .await?
            .ignoring_state_changes(merges)
            .await?
        {
            return Ok(None);
        }
    }
    Box::pin(super::view_query::check_expanded(
        sources,
        &read.shards,
        &view.name,
    ))
    .await?;
    let why = "the rows of the base tables cannot be locked through this view; use the base tables in the \
        statement";
    let expanded = read.with_expanded_view(lock);
    expanded
        .map(Some)
        .ok_or_else(|| temp_table_error(&view.name, why))
}
