//! Verifies the unique keys that no shard enforces alone, while applications write.
//!
//! Reads without locks find suspects. Only these are locked, and reported if they stay wrong.

use super::error::IndexError;
use super::key_access::{KeyAccess, LOCKED_VALUES_MAX, Presence};
use super::key_reader::CHUNK_ROWS;
use super::stale_entries::EntryScan;
use crate::ReshardError;
use crate::server::connections::Servers;
use catalog::global_index::Uniqueness;
use catalog::{Catalog, ShardId, Table};
use meta_client::MetaService;
use router::plan::global_keys::{GlobalKeys, KeyEnforcement, KeyTuple, RowValues};
use shard::ShardDirectory;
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
    /// The number of entries without a row, which are harmless. Counted only by [`VerifyScope::Full`].
    pub stale_entries: u64,
    /// True if some values in the scope were skipped: they stayed locked, or too many were wrong.
    pub is_partial: bool,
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
    let mut untrusted = Table::clone(table);
    Arc::make_mut(&mut untrusted.options).trusted_unique.clear();
    // The values of a trusted key may be of a kind that cannot be compared.
    let keys = GlobalKeys::of(catalog, &Arc::new(untrusted));
    let Some(keys) = keys.or_else(|_| GlobalKeys::of(catalog, table))? else {
        return Ok(Vec::new());
    };
    let mut reports = Vec::new();
    for mut key in keys.global().cloned() {
        let mut declared = table.definition.unique_keys.iter();
        let is_trusted =
            declared.any(|k| k.name == key.name && table.uniqueness(k) == Uniqueness::Trusted);
        if is_trusted || !key.has_all_entries() {
            key.enforcement = KeyEnforcement::Scan;
        }
        let report = KeyReport {
            key: key.name.clone(),
            ..KeyReport::default()
        };
        let key = KeyAccess::new(&servers, &keys, key)?;
        let mut check = KeyCheck { key, report };
        check.run(scope).await?;
        reports.push(check.report);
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

/// The verification of one key.
struct KeyCheck {
    key: KeyAccess,
    report: KeyReport,
}

impl KeyCheck {
    async fn run(&mut self, scope: VerifyScope) -> Result<(), IndexError> {
        let is_full = scope == VerifyScope::Full;
        let chunk_rows = if is_full { CHUNK_ROWS } else { SAMPLE_ROWS };
        for shard in self.key.rows.shards() {
            let mut low = None;
            loop {
                let conn = self.key.conns.on(shard).await?;
                let (rows, high) = self
                    .key
                    .rows
                    .read_chunk(conn, low.as_ref(), chunk_rows)
                    .await?;
                self.report.rows += rows.len() as u64;
                for some in self.suspects(shard, &rows).await?.chunks(LOCKED_VALUES_MAX) {
                    if self.report.duplicates.len() + self.report.missing_entries.len()
                        >= PROBLEMS_MAX
                    {
                        self.report.is_partial = true;
                        return Ok(());
                    }
                    self.confirm(some).await?;
                }
                low = high.filter(|_| is_full);
                if low.is_none() {
                    break;
                }
            }
        }
        if is_full {
            self.count_stale_entries().await
        } else {
            Ok(())
        }
    }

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
        for (value, found) in self.unless_locked(wrong)? {
            let list = if found.rows > 1 {
                &mut self.report.duplicates
            } else {
                &mut self.report.missing_entries
            };
            list.insert(self.key.show(&value));
        }
        Ok(())
    }

    async fn count_stale_entries(&mut self) -> Result<(), IndexError> {
        let mut scan = EntryScan::new(&self.key);
        while let Some((_, values)) = scan.next(&mut self.key).await? {
            for some in values.chunks(LOCKED_VALUES_MAX) {
                let observed = self.key.observe(some).await;
                let observed = self.unless_locked(observed)?;
                let stale = observed
                    .iter()
                    .filter(|found| found.has_entry && found.rows == 0);
                self.report.stale_entries += stale.count() as u64;
            }
        }
        Ok(())
    }

    fn unless_locked<T>(
        &mut self,
        found: Result<Vec<T>, IndexError>,
    ) -> Result<Vec<T>, IndexError> {
        if found.as_ref().is_err_and(IndexError::is_lock_conflict) {
            self.report.is_partial = true;
            return Ok(Vec::new());
        }
        found
    }
}
