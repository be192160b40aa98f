//! EXCHANGE PARTITION between tables on several shards, which archives a partition into an empty table.
//! That table's rows then show which shards have applied the statement, so it is never applied twice.

use super::AlterRequest;
use crate::context::DdlContext;
use crate::failure::DdlResult;
use catalog::{Capability, Table};
use errors::DdlError;
use sql::ddl::AlterAction;
use std::sync::Arc;

/// Returns the table that the statement exchanges a partition with, or refuses the pair.
pub(super) fn other_table(
    cx: &DdlContext<'_>,
    request: AlterRequest<'_>,
) -> DdlResult<Option<Arc<Table>>> {
    let [AlterAction::ExchangePartition(Some(other))] = request.actions else {
        return Ok(None);
    };
    let other = cx.table(&cx.full_name(other)?)?;
    let table = request.table.name.to_string();
    if other.placement != request.table.placement {
        return Err(DdlError::ExchangePartition { table }.into());
    }
    let has_global_index = |own: &Table| own.indexed_keys().next().is_some();
    let why = if cx.shards_of(request.table).len() < 2 {
        return Ok(Some(other));
    } else if cx.requester.is_under_locks {
        "the session holds table locks"
    } else if has_global_index(request.table) || has_global_index(&other) {
        "the entries of its global indexes would not move"
    } else if !cx
        .catalog()
        .placement_has(&other.placement, Capability::NativeSql)
    {
        "it is on PostgreSQL"
    } else {
        return Ok(Some(other));
    };
    Err(DdlError::ExchangeAcrossShards {
        table,
        why: why.to_string(),
    }
    .into())
}
