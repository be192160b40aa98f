//! Has a shard keep images of a table, unless the worker knows that it does.

use super::Worker;
use super::kept_tables::Ready;
use catalog::{Job, JobKind, ShardId, TableName};
use shard::ShardError;
use std::time::Instant;
use txn::undo::driver::connect;
use txn::undo::needed::relied_on;
use txn::undo::setup::{Kept, keep_images, keep_images_or_give_way, row_bytes};

impl Worker {
    /// Sees to it that a shard keeps images of what changes in a table from now on. A caller `in_transaction`
    /// may have the table in use, and gets [`Kept::Busy`] where another waits for it.
    pub(crate) async fn keep_images(
        &self,
        shard: ShardId,
        table: &TableName,
        in_transaction: bool,
    ) -> Result<Kept, ShardError> {
        let (catalog, known) = (self.catalog(), &self.kept_tables);
        if known.epoch.replace(catalog.epoch) != catalog.epoch {
            known.ready.borrow_mut().clear();
        }
        let kept_for = self.shared.transactions.images_kept();
        let found = known.find(shard, table);
        if found.is_some_and(|r| r.since.elapsed() < relied_on(kept_for)) {
            return Ok(Kept::Ready);
        }
        let is_it = |o: &TableName| {
            o.database == table.database && (o.table.is_empty() || o.table == table.table)
        };
        let changes = |j: &Job| matches!(j.kind, JobKind::Ddl(_)) && j.objects.iter().any(is_it);
        if catalog.jobs.values().any(changes) {
            return Ok(Kept::Busy("its structure is being changed".into()));
        }
        let shards = self.shared.shards();
        let Some(handle) = shards.get(catalog.shard_name(shard)) else {
            return Ok(Kept::Missing);
        };
        let since = Instant::now();
        let mut conn = connect(handle.strongest()).await?;
        let kept = match in_transaction {
            true => keep_images_or_give_way(&mut conn, table, kept_for).await?,
            false => keep_images(&mut conn, table, kept_for).await?,
        };
        if kept == Kept::Ready && known.epoch.get() == catalog.epoch {
            let row_bytes = row_bytes(&mut conn, table).await?;
            known.put(
                table,
                Ready {
                    shard,
                    since,
                    row_bytes,
                },
            );
        }
        Ok(kept)
    }

    /// Bytes that an image of a table's row takes, more or less.
    pub(crate) fn image_bytes(&self, shard: ShardId, table: &TableName) -> u64 {
        let found = self.kept_tables.find(shard, table);
        found.map_or(0, |r| r.row_bytes)
    }
}
