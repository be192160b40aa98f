//! Keeps the change stream replayable when a unique value passes from one shard to another: a consumer must
//! see the value released before it is taken.

use super::context::KeyContext;
use super::{entries, requests};
use crate::session::{ExecError, Session};
use catalog::ShardId;
use errors::WriteError;
use router::plan::global_keys::KeyedRow;
use std::collections::HashMap;

/// Orders the transaction after those that have released a value which a search did not find. A search
/// leaves no trace in a binlog, so the shards become participants.
pub(super) async fn follow_releases(
    session: &mut Session,
    cx: KeyContext<'_>,
) -> Result<(), ExecError> {
    if !cx.catalog.is_streaming() || !entries::can_delete(session) {
        return Ok(());
    }
    // The release may be a provisional commit, whose decision can be on any shard.
    let is_mariadb = session.worker.flavor.get().mariadb;
    let takes_part = |shard: ShardId| {
        session
            .branches
            .iter()
            .any(|b| b.shard == shard && b.open && b.wrote)
    };
    let mut shards = Vec::from_iter(cx.catalog.shards.keys().copied());
    shards.retain(|shard| (is_mariadb || cx.keys.shards().contains(shard)) && !takes_part(*shard));
    requests::enlist(session, cx.keys, &shards).await
}

/// Refuses an update in place that has passed a value between shards. They have changed their rows in
/// parallel, so there may be no order in which a consumer can apply them.
pub(super) fn check_update(
    cx: KeyContext<'_>,
    old: &[KeyedRow],
    new: &[KeyedRow],
) -> Result<(), ExecError> {
    for key in cx.keys.global().filter(|_| cx.catalog.is_streaming()) {
        let place = |row: &KeyedRow| Some((key.value(&row.values)?, row.shard));
        let before: HashMap<_, _> = old.iter().filter_map(place).collect();
        let mut after = new.iter().filter_map(place);
        if after.any(|(value, shard)| before.get(&value).is_some_and(|former| *former != shard)) {
            let table = cx.keys.table.name.to_string();
            return Err(WriteError::UniqueValuePassed { table }.into());
        }
    }
    Ok(())
}
