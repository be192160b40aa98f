//! Encodes the merged transactions, and stores them with their checkpoint.

use crate::assembly::{BranchStep, order_steps};
use crate::context::ProducerContext;
use crate::error::ProducerError::{Incident, Transient};
use crate::error::Result;
use crate::merger::MergedTransaction;
use crate::spool::{RowSpool, SpooledTable};
use catalog::TableName;
use catalog::stream::{StreamBarrier, StreamLayout};
use std::collections::HashMap;
use stream::checkpoint::MergeCheckpoint;
use stream::encoder::StreamEncoder;
use stream::identity::StreamIdentity;
use stream::store::{CHUNK_BYTES_MAX, ProducerProgress, StreamHead, StreamStore};

/// The only writer of the stream. After an error it must be dropped, which discards what is not committed.
pub(crate) struct StreamWriter {
    store: StreamStore,
    pub(crate) encoder: StreamEncoder,
    layout: StreamLayout,
    is_layout_new: bool,
    /// The number of columns that each table has had since the last barrier.
    columns: HashMap<TableName, usize>,
    /// True if somebody waits for the next commit.
    pub(crate) is_dirty: bool,
}

impl StreamWriter {
    /// Fences earlier producers, and returns the head that they have left.
    pub(crate) async fn claim(cx: &ProducerContext) -> Result<(Self, Option<StreamHead>)> {
        let mut store = cx.open_store().await?;
        let head = store.claim(cx.epoch).await?;
        let server = cx.services.shards.oldest();
        let server = server.ok_or_else(|| Transient("no shard has responded yet".into()))?;
        let identity = StreamIdentity::new(&cx.stream, server.flavor);
        let writer = Self {
            encoder: StreamEncoder::new(identity, head.as_ref().map(|head| head.end), now_s()),
            layout: match head {
                Some(_) => store.layout().await?,
                None => StreamLayout::of(&cx.catalog()),
            },
            is_layout_new: head.is_none(),
            store,
            columns: HashMap::new(),
            is_dirty: false,
        };
        Ok((writer, head))
    }

    /// Copies the row events one by one, so that a large transaction is never in memory.
    pub(crate) async fn transaction(
        &mut self,
        mut merged: MergedTransaction<RowSpool>,
    ) -> Result<()> {
        self.encoder.begin(merged.written_s);
        let mut event = Vec::new();
        for BranchStep { branch, mut step } in order_steps(&mut merged, &self.layout)? {
            let branch = &mut merged.branches[branch];
            while let Some(table) = branch.rows.read(&mut step, &mut event)? {
                if !self.layout.includes(&table.name, branch.shard) {
                    continue;
                }
                self.check_columns(table)?;
                let encoded = self.encoder.rows(&table.event, &event);
                encoded.map_err(|why| Incident(format!("rows of {}: {why}", table.name)))?;
                self.is_dirty = true;
                if self.encoder.pending_bytes() >= 4 * CHUNK_BYTES_MAX {
                    self.append().await?;
                }
            }
        }
        self.encoder.commit();
        Ok(())
    }

    fn check_columns(&mut self, table: &SpooledTable) -> Result<()> {
        let SpooledTable { name, map, .. } = table;
        match self.columns.get(name) {
            Some(count) if *count == map.len() => Ok(()),
            Some(_) => Err(Incident(format!(
                "the columns of {name} differ between shards, or were changed directly on a shard"
            ))),
            None => {
                self.columns.insert(name.clone(), map.len());
                Ok(())
            }
        }
    }

    pub(crate) fn barrier(&mut self, barrier: &StreamBarrier) {
        for statement in &barrier.statements {
            self.encoder.statement(statement);
        }
        self.layout.apply(&barrier.change);
        self.is_layout_new |= !barrier.change.is_empty();
        self.columns.clear();
        self.is_dirty = true;
    }

    async fn append(&mut self) -> Result<()> {
        for chunk in self.encoder.take_chunks() {
            self.store.append(&chunk).await?;
        }
        Ok(())
    }

    /// Publishes all output so far, which `merged` must describe.
    pub(crate) async fn commit(
        &mut self,
        merged: &MergeCheckpoint,
        progress: &ProducerProgress,
    ) -> Result<()> {
        self.append().await?;
        self.is_dirty = false;
        let layout = std::mem::take(&mut self.is_layout_new).then_some(&self.layout);
        let end = self.encoder.position();
        Ok(self.store.commit(end, merged, layout, progress).await?)
    }
}

/// Stores the beginning of the stream, unless an earlier attempt has.
pub(crate) async fn store_start(cx: &ProducerContext, first: &MergeCheckpoint) -> Result<()> {
    match StreamWriter::claim(cx).await? {
        (mut writer, None) => writer.commit(first, &ProducerProgress::default()).await,
        (_, Some(_)) => Ok(()),
    }
}

/// Ends the published events with one that stops every consumer.
pub(crate) async fn store_incident(cx: &ProducerContext, reason: &str) -> Result<()> {
    let (mut writer, Some(head)) = StreamWriter::claim(cx).await? else {
        return Ok(());
    };
    writer.encoder.incident(reason, now_s());
    writer.commit(&head.checkpoint, &head.progress).await
}

fn now_s() -> u32 {
    (meta_client::clock::now_ms() / 1_000) as u32
}
