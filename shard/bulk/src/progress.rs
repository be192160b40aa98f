//! Counts the rows of the parts, and describes the current pass with its time left.

use crate::{BulkPart, BulkPass, ClusterShards, PartId, PartSize};
use catalog::{ShardId, TableId, TableName};
use stats::formatting::{count, span};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PartKey {
    id: PartId,
    shard: ShardId,
}

impl PartKey {
    fn of(part: &BulkPart) -> Self {
        Self {
            id: part.id,
            shard: part.shard,
        }
    }
}

struct PartProgress {
    rows: u64,
    /// The estimated or, once the part is complete, actual number of all its rows.
    total: Option<u64>,
    sized_like: Option<TableName>,
}

#[derive(Default)]
pub(crate) struct Progress {
    parts: RefCell<BTreeMap<PartKey, PartProgress>>,
    /// The pass of the latest chunk.
    pass: Cell<Option<BulkPass>>,
    /// The rows of all passes that this engine has processed itself.
    pub processed_rows: Cell<u64>,
}

impl Progress {
    pub(crate) fn add_part(&self, part: &BulkPart) {
        let (total, sized_like) = match &part.size {
            PartSize::Unknown => (None, None),
            PartSize::LikeTable(table) => (None, Some(table.clone())),
            PartSize::Rows(rows) => (Some(*rows), None),
        };
        let progress = PartProgress {
            rows: 0,
            total,
            sized_like,
        };
        self.parts.borrow_mut().insert(PartKey::of(part), progress);
        self.pass.set(Some(part.id.pass));
    }

    fn update(&self, key: PartKey, change: impl FnOnce(&mut PartProgress)) {
        if let Some(progress) = self.parts.borrow_mut().get_mut(&key) {
            change(progress);
        }
    }

    pub(crate) fn set_rows(&self, part: &BulkPart, rows: u64) {
        self.update(PartKey::of(part), |progress| progress.rows = rows);
    }

    pub(crate) fn complete(&self, part: &BulkPart) {
        self.update(PartKey::of(part), |progress| {
            progress.total = Some(progress.rows)
        });
    }

    pub(crate) fn rows(&self, pass: BulkPass, table: TableId) -> u64 {
        let parts = self.parts.borrow();
        let first = PartKey {
            id: PartId::of(pass, table),
            shard: ShardId(0),
        };
        let from_first = parts.range(first..);
        let own = from_first.take_while(|(key, _)| key.id.pass == pass && key.id.table == table);
        own.map(|(_, progress)| progress.rows).sum()
    }

    /// Asks the servers for the sizes of the parts that have none yet.
    pub(crate) async fn estimate(&self, shards: &ClusterShards) {
        let unsized_table = |(key, part): (&PartKey, &PartProgress)| {
            Some((
                *key,
                part.sized_like.clone().filter(|_| part.total.is_none())?,
            ))
        };
        let wanted = Vec::from_iter(self.parts.borrow().iter().filter_map(unsized_table));
        for (key, table) in wanted {
            let estimate = async {
                shards
                    .connect(key.shard)
                    .await?
                    .estimated_rows(&table)
                    .await
            };
            if let Ok(rows) = estimate.await {
                self.update(key, |progress| {
                    progress.total = progress.total.or(Some(rows))
                });
            }
        }
    }

    /// Describes the current pass, which goes on at `rows_per_second`.
    pub(crate) fn describe(&self, rows_per_second: u64) -> Option<String> {
        let pass = self.pass.get()?;
        let parts = self.parts.borrow();
        let own = parts
            .iter()
            .filter(|(key, _)| key.id.pass == pass)
            .map(|(_, part)| part);
        let rows: u64 = own.clone().map(|part| part.rows).sum();
        let total: Option<u64> = own.map(|part| Some(part.total?.max(part.rows))).sum();
        let mut text = format!("{}: {}", pass.activity(), count(rows));
        text.extend(total.map(|total| format!(" of about {}", count(total))));
        text += &format!(" rows, {} rows/s", count(rows_per_second));
        let left_s = total.and_then(|total| (total - rows).checked_div(rows_per_second));
        text.extend(left_s.map(|seconds| format!(", {} left", span(seconds))));
        Some(text)
    }
}
