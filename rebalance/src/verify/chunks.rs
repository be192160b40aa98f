//! Compares one part of a table with its shadow tables, as a pass of the bulk engine.

use super::pass::{VerifyPass, recheck_pauses};
use crate::ReshardError;
use crate::backfill::copy_stream::CopyStream;
use crate::backfill::row_diff::{Checksums, MISMATCHES_MAX, Mismatch, RowDiff};
use crate::model::moving_table::MovingTable;
use crate::server::connections::ShardConns;
use bulk::{ChunkRecovery, ChunkSize, ChunkWorker, KeyBound, ProcessedChunk, TableScan};
use catalog::ShardId;
use shard::ServerConn;
use std::collections::BTreeSet;

/// A range that differs is bisected until no shard has more rows in it than this.
const BISECTED_ROWS_MAX: u64 = 2_000;
/// The number of mismatches from which they are rechecked during the pass, to keep checkpoints short.
const RECHECKED_MIN: usize = 100;

/// The copy of a table whose keys are listed, because the two copies sort them differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ListedCopy {
    Serving,
    Shadow,
}

/// The keys above `low`, up to and including `high`.
#[derive(Clone)]
struct KeyRange {
    low: Option<KeyBound>,
    high: Option<KeyBound>,
}

pub(super) struct TableComparison<'c> {
    pass: &'c VerifyPass,
    conns: &'c mut ShardConns,
    table_index: usize,
    table: &'c MovingTable,
    scan: TableScan,
    /// The sources whose rows are compared.
    sources: Vec<ShardId>,
    /// The shard whose rows determine where a chunk ends.
    leading: ShardId,
    listed: Option<ListedCopy>,
    pub mismatches: BTreeSet<Mismatch>,
    /// The number of mismatches at which they are rechecked next.
    rechecks_at: usize,
}

impl<'c> TableComparison<'c> {
    pub(super) fn new(
        pass: &'c VerifyPass,
        conns: &'c mut ShardConns,
        table_index: usize,
        shard: ShardId,
        listed: Option<ListedCopy>,
    ) -> Self {
        let table = &pass.shared.tables[table_index];
        Self {
            pass,
            conns,
            table_index,
            table,
            scan: table.scan(pass.shared.serving(table)),
            sources: if table.is_local() {
                vec![shard]
            } else {
                table.sources.clone()
            },
            leading: shard,
            listed,
            mismatches: BTreeSet::new(),
            rechecks_at: RECHECKED_MIN,
        }
    }

    fn diff(&mut self) -> RowDiff<'_> {
        RowDiff {
            conns: self.conns,
            table_index: self.table_index,
            table: self.table,
            sources: &self.sources,
            serving: &self.scan.from,
        }
    }

    /// True if rows that differ are copied again.
    fn repairs(&self) -> bool {
        let shared = &self.pass.shared;
        let is_in_chain =
            shared.has_chains && self.table.foreign_keys.iter().any(|key| key.changes_rows());
        is_in_chain || shared.needs_repair.get()
    }

    /// Returns the end of a chunk in which no source has more than twice `size` rows. Where ranges alternate
    /// between shards, a few rows of one shard can enclose a whole partition of another.
    async fn chunk_end(
        &mut self,
        low: Option<&KeyBound>,
        size: &mut ChunkSize,
    ) -> Result<Option<KeyBound>, ReshardError> {
        let scan = &self.scan;
        let mut high = None;
        for _ in 0..self.sources.len() {
            let conn = self.conns.on(self.leading).await?;
            high = scan
                .chunk_end(conn, low, high.as_ref(), size)
                .await?
                .or(high);
            let excess = 2 * u64::from(size.rows()) + 1;
            let find_excess = async |conn: &mut ServerConn| {
                Ok(scan.key_at(conn, low, high.as_ref(), excess).await?)
            };
            let others =
                Vec::from_iter(self.sources.iter().copied().filter(|s| *s != self.leading));
            let found = self.conns.on_each(&others, find_excess).await?;
            match found.into_iter().find(|(_, key)| key.is_some()) {
                Some((shard, _)) => self.leading = shard,
                None => break,
            }
        }
        Ok(high)
    }

    /// Returns the key that halves a range on its fullest source; `None` if it can be listed as it is.
    async fn middle(
        &mut self,
        range: &KeyRange,
        checksums: &Checksums,
    ) -> Result<Option<KeyBound>, ReshardError> {
        let counts = checksums.serving.values().chain(checksums.shadow.values());
        let most = counts.map(|checksum| checksum.0).max().unwrap_or(0);
        if most <= BISECTED_ROWS_MAX {
            return Ok(None);
        }
        let fullest = checksums
            .serving
            .iter()
            .max_by_key(|(_, checksum)| checksum.0);
        if let Some((shard, (count @ 2.., _))) = fullest {
            let conn = self.conns.on(*shard).await?;
            let middle = self
                .scan
                .key_at(conn, range.low.as_ref(), range.high.as_ref(), count / 2);
            return Ok(middle.await?.filter(|key| Some(key) != range.high.as_ref()));
        }
        if most > 2 * MISMATCHES_MAX as u64 {
            let name = &self.table.name;
            return Err(ReshardError::new(format!(
                "a shadow table of {name} has {most} rows too many"
            )));
        }
        Ok(None)
    }

    /// Compares a chunk by checksums. Changes that are not copied yet show up as mismatches too.
    async fn compare_range(
        &mut self,
        chunk: KeyRange,
    ) -> Result<(u64, BTreeSet<Mismatch>), ReshardError> {
        let mut count = None;
        let key = &self.table.key;
        let all = key.between(chunk.low.as_deref(), chunk.high.as_deref());
        let mut mismatches = BTreeSet::from_iter(self.diff().duplicates(&all).await?);
        let mut ranges = vec![chunk];
        while let Some(range) = ranges.pop() {
            let rows = self
                .table
                .key
                .between(range.low.as_deref(), range.high.as_deref());
            let checksums = self.diff().checksums(&rows).await?;
            count
                .get_or_insert_with(|| checksums.serving.values().map(|checksum| checksum.0).sum());
            if self.diff().differing(&checksums).is_empty() {
                continue;
            }
            match self.middle(&range, &checksums).await? {
                None => mismatches.extend(self.diff().list(&rows, &checksums).await?),
                middle => {
                    let upper = KeyRange {
                        low: middle.clone(),
                        high: range.high,
                    };
                    let lower = KeyRange {
                        low: range.low,
                        high: middle,
                    };
                    ranges.extend([upper, lower]);
                }
            }
        }
        Ok((count.unwrap_or(0), mismatches))
    }

    /// Lists a chunk of one copy, and compares those rows by key.
    async fn compare_listed(
        &mut self,
        copy: ListedCopy,
        low: Option<&KeyBound>,
        size: ChunkSize,
    ) -> Result<(ProcessedChunk, BTreeSet<Mismatch>), ReshardError> {
        let key = &self.table.key;
        let name = match copy {
            ListedCopy::Serving => self.scan.from.clone(),
            ListedCopy::Shadow => self.table.shadow_sql(),
        };
        let sql = format!(
            "SELECT {} FROM {name} WHERE {} ORDER BY {} LIMIT {}",
            key.select_list(),
            self.scan.condition(low, None),
            key.order(),
            size.rows()
        );
        let rows = self.conns.on(self.leading).await?.rows_of(&sql).await?;
        let named = Vec::from_iter(rows.iter().map(|row| key.condition_of(&key.literals(row))));
        let named = Vec::from_iter(named.iter().map(String::as_str));
        let chunk = ProcessedChunk {
            end: rows.last().map(|row| key.literals(row)),
            rows: rows.len() as u64,
        };
        Ok((chunk, self.diff().recheck(&named).await?))
    }

    async fn recheck(&mut self) -> Result<(), ReshardError> {
        let mismatches = self.mismatches.clone();
        let rows = Vec::from_iter(mismatches.iter().map(|(_, row)| row.as_str()));
        self.mismatches = self.diff().recheck(&rows).await?;
        self.rechecks_at = RECHECKED_MIN.max(2 * self.mismatches.len());
        Ok(())
    }

    /// Fails if there are too many mismatches, after giving catch-up time to copy a burst of changes.
    async fn limit_mismatches(&mut self) -> Result<(), ReshardError> {
        if self.mismatches.len() >= self.rechecks_at {
            self.recheck().await?;
        }
        let mut rechecks = recheck_pauses();
        while self.mismatches.len() > MISMATCHES_MAX && rechecks.wait().await {
            self.recheck().await?;
        }
        self.pass.limit(&self.mismatches).await
    }
}

impl ChunkWorker for TableComparison<'_> {
    type Error = ReshardError;
    const ROWS_MAX: u32 = 5_000;

    async fn process(
        &mut self,
        low: Option<&KeyBound>,
        size: &mut ChunkSize,
    ) -> Result<ProcessedChunk, ReshardError> {
        let (chunk, mismatches) = if let Some(copy) = self.listed {
            self.compare_listed(copy, low, *size).await?
        } else {
            let end = self.chunk_end(low, size).await?;
            let range = KeyRange {
                low: low.cloned(),
                high: end.clone(),
            };
            let (rows, mismatches) = self.compare_range(range).await?;
            (ProcessedChunk { end, rows }, mismatches)
        };
        if self.repairs() {
            CopyStream::repair(&self.pass.shared, &self.pass.streams, &mismatches).await?;
        }
        self.mismatches.extend(mismatches);
        self.limit_mismatches().await?;
        Ok(chunk)
    }

    async fn checkpoint_conn(&mut self) -> Result<&mut ServerConn, ReshardError> {
        self.conns
            .on(self.pass.store().unwrap_or(self.leading))
            .await
    }

    fn recover(&mut self, error: &ReshardError) -> ChunkRecovery {
        self.conns.clear();
        // An interrupted repair may have displaced rows of earlier chunks.
        if self.repairs() || error.is_permanent || error.data_error.is_some() {
            ChunkRecovery::Fail
        } else {
            ChunkRecovery::Repeat
        }
    }

    fn findings(&self) -> Option<Vec<String>> {
        Some(self.mismatches.iter().map(|(_, row)| row.clone()).collect())
    }

    fn restore(&mut self, findings: Vec<String>) {
        let rows = findings.into_iter().map(|row| (self.table_index, row));
        self.mismatches.extend(rows);
    }
}
