//! Detects rows that collide in a new unique key of a rebuilt table. The backfill replaces one with the
//! other, as it must for a shadow row that is merely out of date, and verification then misses one of them.

use crate::ReshardError;
use crate::backfill::copy_stream::{CopyStream, SharedState, StreamStates};
use crate::backfill::duplicates;
use crate::backfill::row_diff::Mismatch;
use crate::server::connections::{Role, ShardConns};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use supervisor::Backoff;

/// Limit on the mismatches that are examined.
const EXAMINED_MAX: usize = 20;
/// How often a row must be refused, with catch-up in between, before the other row counts as current.
const REFUSALS: usize = 3;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const CATCH_UP_POLL: Duration = Duration::from_millis(20);

/// Fails permanently, with the server's error, if one of the rows differs because of a collision.
pub(crate) async fn check(
    shared: &Rc<SharedState>,
    streams: &StreamStates,
    mismatches: &BTreeSet<Mismatch>,
) -> Result<(), ReshardError> {
    let may_collide = |(n, _): &&Mismatch| {
        let conversion = shared.tables.get(*n).and_then(|t| t.conversion.as_ref());
        conversion.is_some_and(|c| c.may_collide)
    };
    for mismatch in mismatches.iter().filter(may_collide).take(EXAMINED_MAX) {
        for refusals in 1..=REFUSALS {
            match CopyStream::insert_again(shared, streams, mismatch).await {
                Ok(()) => break,
                Err(e) if e.data_error.is_some() && refusals < REFUSALS => {
                    catch_up(shared, streams).await?
                }
                Err(e) => return Err(e),
            }
        }
    }
    check_across_shards(shared, streams, mismatches).await
}

/// Like [`check`], for the rows that collide with one on another shard.
pub(crate) async fn check_across_shards(
    shared: &SharedState,
    streams: &StreamStates,
    mismatches: &BTreeSet<Mismatch>,
) -> Result<(), ReshardError> {
    let mut conns = ShardConns::new(shared.servers.clone(), Role::RepairRead);
    let with_table = |(n, row): &'_ Mismatch| Some((shared.tables.get(*n)?, row.clone()));
    let suspects = mismatches.iter().filter_map(with_table);
    let suspects = suspects.filter(|(table, _)| table.unproven_keys.is_some());
    for (table, row) in suspects.take(EXAMINED_MAX) {
        for refusals in 1..=REFUSALS {
            let found = duplicates::find(&mut conns, table, &table.targets, &row).await?;
            match found.into_iter().next() {
                None => break,
                Some(_) if refusals < REFUSALS => catch_up(shared, streams).await?,
                Some(duplicate) => return Err(duplicate.error),
            }
        }
    }
    Ok(())
}

/// Waits until the shadow tables have the changes that were committed before the call.
async fn catch_up(shared: &SharedState, streams: &StreamStates) -> Result<(), ReshardError> {
    let mut retries = Backoff::fixed(CATCH_UP_POLL).within(CATCH_UP_TIMEOUT);
    for (source, stream) in streams {
        let end = shared
            .servers
            .connect(*source)
            .await?
            .binlog_position()
            .await?;
        while end.as_ref().is_some_and(|end| *stream.seen.borrow() < *end) {
            if !retries.wait().await {
                return Err(ReshardError::new("rows change faster than they are copied"));
            }
        }
    }
    Ok(())
}
