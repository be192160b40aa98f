//! Verifies the unique keys that no shard enforces alone, while applications write.
//!
//! Reads without locks find suspects. Only these are locked, and reported if they stay wrong.

use super::error::IndexError;
use super::key_access::{KeyAccess, LOCKED_VALUES_MAX, Presence};
use super::key_reader::CHUNK_ROWS;
use super::stale_entries;
use crate::ReshardError;
use crate::server::connections::Servers;
use bulk::{
    BulkEngine, BulkPass, ChunkRecovery, ChunkSize, ChunkWorker, KeyBound, PartId, ProcessedChunk,
};
use catalog::global_index::Uniqueness;
use catalog::{Catalog, JobId, ShardId, Table};
use meta_client::MetaService;
use router::plan::global_keys::{GlobalKeys, KeyEnforcement, KeyTuple, RowValues};
use shard::{ServerConn, ShardDirectory};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The verification of a key stops after this many wrong values.
const PROBLEMS_MAX: usize = 100;
/// Rows per shard in a sample.
const SAMPLE_ROWS: u32 = 500;

/// How much of a table is verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VerifyScope {
    /// The rows with the lowest values on each shard.
    Sample,
    /// All rows and all entries.
    Full,
    /// Like `Full`, with the checkpoints and the progress report of this job.
    FullInJob(JobId),
}

impl VerifyScope {
    fn job(self) -> Option<JobId> {
        match self {
            Self::FullInJob(job) => Some(job),
            Self::Sample | Self::Full => None,
        }
    }
}

/// The result of verifying one unique key. Values are formatted as in a duplicate entry error.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyReport {
    /// The name of the key.
    pub key: String,
    /// The number of rows that were checked.
    pub rows: u64,
    /// Values that more than one row has.
    pub duplicates: BTreeSet<String>,
    /// Values that have a row, but no entry in a public index.
    pub missing_entries: BTreeSet<String>,
    /// The number of entries without a row, which are harmless. Not counted in a sample.
    pub stale_entries: u64,
    /// True if some values in the scope were skipped: they stayed locked, or too many were wrong.
    pub is_partial: bool,
}

impl KeyReport {
    fn problems(&self) -> usize {
        self.duplicates.len() + self.missing_entries.len()
    }

    fn is_full(&self) -> bool {
        self.problems() >= PROBLEMS_MAX
    }
}

/// Verifies the keys of `table` that lack its sharding key, trusted ones included. The table need not be in
/// the catalog yet.
pub async fn verify(
    meta: Arc<dyn MetaService>,
    shards: Arc<ShardDirectory>,
    catalog: &Catalog,
    table: &Arc<Table>,
    scope: VerifyScope,
) -> Result<Vec<KeyReport>, IndexError> {
    let servers = Servers::without_job(meta, shards);
    if scope == VerifyScope::Sample {
        return verify_keys(&servers, catalog, table, scope).await;
    }
    let catalog = catalog.clone();
    let table = table.clone();
    bulk::thread::run(async move || verify_keys(&servers, &catalog, &table, scope).await).await
}

async fn verify_keys(
    servers: &Servers,
    catalog: &Catalog,
    table: &Arc<Table>,
    scope: VerifyScope,
) -> Result<Vec<KeyReport>, IndexError> {
    let mut untrusted = Table::clone(table);
    Arc::make_mut(&mut untrusted.options).trusted_unique.clear();
    // The values of a trusted key may be of a kind that cannot be compared.
    let keys = GlobalKeys::of(catalog, &Arc::new(untrusted));
    let Some(keys) = keys.or_else(|_| GlobalKeys::of(catalog, table))? else {
        return Ok(Vec::new());
    };
    let mut reports = Vec::new();
    let engine =
        BulkEngine::start(servers.cluster_shards(), catalog.shard_ids()).reporting_to(scope.job());
    for (number, mut key) in (0..).zip(keys.global().cloned()) {
        let mut declared = table.definition.unique_keys.iter();
        let is_trusted =
            declared.any(|k| k.name == key.name && table.uniqueness(k) == Uniqueness::Trusted);
        if is_trusted || !key.has_all_entries() {
            key.enforcement = KeyEnforcement::Scan;
        }
        let id = PartId {
            pass: BulkPass::KeyCheck,
            table: table.id,
            number,
        };
        let key = KeyAccess::new(servers, &keys, key)?;
        reports.push(check_key(&engine, key, id, scope).await?);
    }
    let now = servers.catalog();
    let mut read = table.index_tables().chain([table.name.clone()]);
    let mut cutovers = now.reshards.values().filter(|r| r.phase.is_buffering());
    if read.any(|name| catalog.tables.get(&name) != now.tables.get(&name))
        || cutovers.any(|r| r.moves(&table.name))
    {
        let text = format!(
            "{} was altered or resharded during the check; repeat it",
            table.name
        );
        return Err(ReshardError::new(text).into());
    }
    Ok(reports)
}

/// Verifies the rows of one key on all shards.
async fn check_key(
    engine: &BulkEngine,
    key: KeyAccess,
    id: PartId,
    scope: VerifyScope,
) -> Result<KeyReport, IndexError> {
    let report = RefCell::new(KeyReport {
        key: key.rows.key.name.clone(),
        ..KeyReport::default()
    });
    let mut rows = 0;
    if scope == VerifyScope::Sample {
        let shards = key.rows.shards();
        let mut check = KeyCheck {
            key,
            shard: ShardId(0),
            report: &report,
        };
        for shard in shards {
            check.shard = shard;
            rows += check
                .process(None, &mut ChunkSize::new(SAMPLE_ROWS))
                .await?
                .rows;
        }
    } else {
        let mut parts = Vec::new();
        for shard in key.rows.shards() {
            let check = KeyCheck {
                key: key.duplicate()?,
                shard,
                report: &report,
            };
            parts.push((key.rows.part(id, shard, scope.job()), check));
        }
        rows = engine.run(&mut parts).await?;
        drop(parts);
        if !report.borrow().is_full() {
            let (count, is_partial) = stale_entries::count(engine, &key).await?;
            report.borrow_mut().stale_entries = count;
            report.borrow_mut().is_partial |= is_partial;
        }
    }
    Ok(KeyReport {
        rows,
        ..report.into_inner()
    })
}

/// The verification of one key on one shard.
struct KeyCheck<'c> {
    key: KeyAccess,
    shard: ShardId,
    report: &'c RefCell<KeyReport>,
}

impl ChunkWorker for KeyCheck<'_> {
    type Error = IndexError;
    const ROWS_MAX: u32 = CHUNK_ROWS;

    async fn process(
        &mut self,
        low: Option<&KeyBound>,
        size: &mut ChunkSize,
    ) -> Result<ProcessedChunk, IndexError> {
        let conn = self.key.conns.on(self.shard).await?;
        let (rows, chunk) = self.key.rows.read_chunk(conn, low, size).await?;
        for some in self
            .suspects(self.shard, &rows)
            .await?
            .chunks(LOCKED_VALUES_MAX)
        {
            if self.report.borrow().is_full() {
                self.report.borrow_mut().is_partial = true;
                return Ok(ProcessedChunk { end: None, ..chunk });
            }
            self.confirm(some).await?;
        }
        Ok(chunk)
    }

    async fn checkpoint_conn(&mut self) -> Result<&mut ServerConn, IndexError> {
        Ok(self.key.conns.on(self.shard).await?)
    }

    fn recover(&mut self, error: &IndexError) -> ChunkRecovery {
        self.key.recover(error)
    }

    /// Only sound rows are skipped.
    fn findings(&self) -> Option<Vec<String>> {
        let report = self.report.borrow();
        (report.problems() == 0 && !report.is_partial).then(Vec::new)
    }
}

impl KeyCheck<'_> {
    /// Returns the values of these rows of `source` that seem to be duplicates or to have no entry.
    async fn suspects(
        &mut self,
        source: ShardId,
        rows: &[RowValues],
    ) -> Result<Vec<KeyTuple>, IndexError> {
        if self.key.entries.is_none() {
            let values = self.key.rows.values(rows);
            return self
                .key
                .search(&Vec::from_iter(&values), |other| other > source)
                .await;
        }
        let mut suspects = Vec::new();
        for (shard, entries) in self.key.entries_of(rows).await? {
            let unmatched = self.key.unmatched(shard, entries).await?;
            let (stored, absent): (Vec<_>, Vec<_>) =
                unmatched.into_iter().partition(|(_, stored)| *stored);
            let stored = Vec::from_iter(stored.iter().map(|((value, _), _)| value));
            suspects.extend(self.key.search(&stored, |other| other != source).await?);
            suspects.extend(absent.into_iter().map(|((value, _), _)| value));
        }
        Ok(suspects)
    }

    async fn confirm(&mut self, values: &[KeyTuple]) -> Result<(), IndexError> {
        let needs_entry = self.key.entries.is_some();
        let is_wrong = |found: Presence| found.rows > usize::from(found.has_entry || !needs_entry);
        let wrong = self.key.confirm(values, is_wrong).await;
        let mut report = self.report.borrow_mut();
        if wrong.as_ref().is_err_and(IndexError::is_lock_conflict) {
            report.is_partial = true;
            return Ok(());
        }
        for (value, found) in wrong? {
            let list = if found.rows > 1 {
                &mut report.duplicates
            } else {
                &mut report.missing_entries
            };
            list.insert(self.key.show(&value));
        }
        Ok(())
    }
}
