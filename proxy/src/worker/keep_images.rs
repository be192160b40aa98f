//! Has a shard keep images of a table, unless the worker knows that it does.

use super::Worker;
use super::kept_tables::Ready;
use catalog::definition::Action;
use catalog::{Catalog, Job, JobKind, Placement, ShardId, TableName};
use shard::ShardError;
use std::time::Instant;
use txn::undo::driver::connect;
use txn::undo::needed::relied_on;
use txn::undo::setup::{Kept, keep_images, keep_images_or_give_way, row_bytes};

/// How many tables get their triggers ahead of need, together with one that foreign keys tie them to.
const RELATED_MAX: usize = 16;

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
        if is_being_changed(&catalog, table) {
            return Ok(Kept::Busy("its structure is being changed".into()));
        }
        let shards = self.shared.shards();
        let Some(handle) = shards.get(catalog.shard_name(shard)) else {
            return Ok(Kept::Missing);
        };
        let since = Instant::now();
        let mut conn = connect(handle.strongest()).await?;
        let at_rest = |other: &TableName| is_at_rest(&self.catalog(), other);
        let kept = match in_transaction {
            true => keep_images_or_give_way(&mut conn, table, kept_for, &at_rest).await?,
            false => keep_images(&mut conn, table, kept_for, &at_rest).await?,
        };
        for other in related(&catalog, table).filter(|_| kept == Kept::Ready) {
            let ahead = keep_images_or_give_way(&mut conn, other, kept_for, &at_rest).await?;
            // Whoever changes it tries again.
            if matches!(ahead, Kept::Busy(_)) {
                break;
            }
        }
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

fn is_being_changed(catalog: &Catalog, table: &TableName) -> bool {
    let changes = |j: &Job| matches!(j.kind, JobKind::Ddl(_)) && j.works_on(table);
    catalog.jobs.values().any(changes)
}

fn is_at_rest(catalog: &Catalog, table: &TableName) -> bool {
    let mut moving = catalog.reshards.values();
    catalog.tables.contains_key(table)
        && !is_being_changed(catalog, table)
        && !moving.any(|r| r.phase.is_held() && r.moves(table))
}

/// Tables that a transaction is likely to change after this one. Their images need triggers on this one,
/// which cannot be made once it uses it. Reference tables are left out: all that refer to them would pay.
fn related<'c>(catalog: &'c Catalog, table: &'c TableName) -> impl Iterator<Item = &'c TableName> {
    let going = going_with(catalog, table);
    let refers = |child: &TableName, parent: &TableName| {
        let child = catalog.tables.get(child);
        child.is_some_and(|c| c.definition.foreign_keys.iter().any(|k| k.table == *parent))
    };
    let all = catalog.tables.values();
    let names = all.filter(|t| !matches!(t.placement, Placement::Reference));
    let names = names.map(|t| &t.name).filter(move |name| *name != table);
    let is_near = move |name: &&TableName| refers(name, table) || refers(table, name);
    let is_far = move |name: &&TableName| going.iter().any(|parent| refers(name, parent));
    let far = names
        .clone()
        .filter(move |name| !is_near(name) && is_far(name));
    let related = names.filter(is_near).chain(far);
    related
        .filter(|name| is_at_rest(catalog, name))
        .take(RELATED_MAX)
}

/// Tables whose rows are deleted with those of this one, the nearest first.
fn going_with<'c>(catalog: &'c Catalog, table: &'c TableName) -> Vec<&'c TableName> {
    let (mut found, mut next) = (vec![table], 0);
    while let Some(parent) = found.get(next).copied().filter(|_| next < RELATED_MAX) {
        for child in catalog.tables.values() {
            let mut keys = child.definition.foreign_keys.iter();
            let goes = keys.any(|k| k.table == *parent && k.on_delete == Action::Cascade);
            if goes && !found.contains(&&child.name) {
                found.push(&child.name);
            }
        }
        next += 1;
    }
    found.split_off(1)
}
