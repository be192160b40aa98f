//! Verifies the shadow tables before cutover: by checksums over primary key chunks, which are bisected
//! where they differ. Rows that change constantly are rechecked while statements are buffered. Rows copied
//! later are verified by their copy stream. After a change of primary, and in jobs with chained cascades,
//! rows that differ are also copied again.

mod chunks;
mod pass;

pub(crate) use pass::VerifyPass;

use crate::ReshardError;
use crate::backfill::collisions;
use crate::backfill::copy_stream::{SharedState, pause_streams};
use crate::backfill::row_diff::{MISMATCHES_MAX, Mismatch, recheck};
use crate::server::connections::{Role, ShardConns};
use bulk::{BulkPart, BulkPass, PartId, PartSize, clear_checkpoints};
use catalog::ShardId;
use chunks::{ListedCopy, TableComparison};
use pass::recheck_pauses;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Compares a job's serving and shadow tables over dedicated connections.
pub(crate) struct Verifier {
    shared: Rc<SharedState>,
    conns: ShardConns,
}

impl Verifier {
    pub(crate) fn new(shared: Rc<SharedState>) -> Self {
        let conns = ShardConns::new(shared.servers.clone(), Role::Verify);
        Self { shared, conns }
    }

    /// Opens the connections in advance, so that no buffered statement waits for them.
    pub(crate) async fn connect(&mut self) -> Result<(), ReshardError> {
        for table in self.shared.tables.iter() {
            for shard in table.sources.iter().chain(&table.targets) {
                self.conns.on(*shard).await?;
            }
        }
        Ok(())
    }

    /// Returns the mismatches that still differ.
    pub(crate) async fn recheck(
        &mut self,
        mismatches: &BTreeSet<Mismatch>,
    ) -> Result<BTreeSet<Mismatch>, ReshardError> {
        let shared = &self.shared;
        recheck(
            &mut self.conns,
            &shared.tables,
            |t| shared.serving(t),
            mismatches,
        )
        .await
    }
}

/// Where a verification starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VerifyFrom {
    /// What earlier drivers have verified still holds.
    Checkpoints,
    Start,
}

impl VerifyPass {
    /// Returns the rows that still differ at the end, possibly because they change constantly.
    pub(crate) async fn run(self, from: VerifyFrom) -> Result<BTreeSet<Mismatch>, ReshardError> {
        let mut verifier = Verifier::new(self.shared.clone());
        if from == VerifyFrom::Start {
            self.discard_checkpoints(&mut verifier.conns).await?;
        }
        let connect = |shard| ShardConns::new(self.shared.servers.clone(), Role::Compare(shard));
        let mut conns =
            BTreeMap::from_iter(self.shared.primaries.shards().map(|s| (s, connect(s))));
        let mut mismatches = BTreeSet::new();
        for (table_index, table) in self.shared.tables.iter().enumerate() {
            let is_recollated = table
                .conversion
                .as_ref()
                .is_some_and(|c| c.is_key_recollated);
            let listed: &[_] = if is_recollated {
                &[Some(ListedCopy::Serving), Some(ListedCopy::Shadow)]
            } else {
                &[None]
            };
            for listed in listed {
                mismatches.extend(self.compare(table_index, *listed, &mut conns).await?);
                self.settle(&mut verifier, &mut mismatches, MISMATCHES_MAX)
                    .await?;
                self.limit(&mismatches).await?;
            }
        }
        self.settle(&mut verifier, &mut mismatches, 0).await?;
        collisions::check(&self.shared, &self.streams, &mismatches).await?;
        Ok(mismatches)
    }

    /// Deletes the checkpoints of earlier verifications, and then the markers that invalidate them.
    async fn discard_checkpoints(&self, conns: &mut ShardConns) -> Result<(), ReshardError> {
        let Some(store) = self.store() else {
            return Ok(());
        };
        let checkpoint = self.shared.checkpoint;
        let conn = conns.on(store).await?;
        clear_checkpoints(conn, checkpoint.job, BulkPass::Verification).await?;
        // A stream could be between its marker and its write.
        let _paused = pause_streams(&self.streams).await;
        for source in self.streams.keys() {
            let store = self.shared.checkpoint_source(*source).store;
            checkpoint.unmark_collision(conns.on(store).await?).await?;
        }
        Ok(())
    }

    /// Compares one table: each shard by itself if that is possible, and else all of them together.
    async fn compare(
        &self,
        table_index: usize,
        listed: Option<ListedCopy>,
        conns: &mut BTreeMap<ShardId, ShardConns>,
    ) -> Result<BTreeSet<Mismatch>, ReshardError> {
        let table = &self.shared.tables[table_index];
        let shards = match listed {
            Some(ListedCopy::Shadow) => &table.targets[..],
            Some(ListedCopy::Serving) => &table.sources[..],
            None if table.is_local() => &table.sources[..],
            None => table.sources.get(..1).unwrap_or_default(),
        };
        let first_number = match listed {
            Some(ListedCopy::Shadow) => table.sources.len(),
            _ => 0,
        };
        let chosen = conns.iter_mut().filter(|(shard, _)| shards.contains(shard));
        let mut parts = Vec::new();
        for (number, (shard, conns)) in (first_number as u16..).zip(chosen) {
            let part = BulkPart {
                id: PartId {
                    pass: BulkPass::Verification,
                    table: table.id,
                    number,
                },
                shard: *shard,
                job: self.store().map(|_| self.shared.checkpoint.job),
                size: PartSize::Unknown,
            };
            parts.push((
                part,
                TableComparison::new(self, conns, table_index, *shard, listed),
            ));
        }
        self.shared.engine.run(&mut parts).await?;
        Ok(parts
            .into_iter()
            .flat_map(|(_, part)| part.mismatches)
            .collect())
    }

    /// Gives catch-up time to reduce the mismatches to `count`.
    async fn settle(
        &self,
        verifier: &mut Verifier,
        mismatches: &mut BTreeSet<Mismatch>,
        count: usize,
    ) -> Result<(), ReshardError> {
        let mut rechecks = recheck_pauses();
        while mismatches.len() > count && rechecks.wait().await {
            *mismatches = verifier.recheck(mismatches).await?;
        }
        Ok(())
    }
}
