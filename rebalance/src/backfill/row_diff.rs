//! Finds the rows that differ between a serving table and its shadow table: by checksum first, and row by row
//! where checksums differ.

use crate::ReshardError;
use crate::backfill::conversion::SourceRows;
use crate::backfill::duplicates;
use crate::model::moving_table::MovingTable;
use crate::server::connections::ShardConns;
use catalog::{Placement, ShardId};
use shard::ServerConn;
use std::collections::{BTreeMap, BTreeSet};

/// Limit on tracked mismatches; beyond it the tables count as entirely different.
pub(crate) const MISMATCHES_MAX: usize = 10_000;
/// Rows per statement.
const NAMED_MAX: usize = 250;

/// A row that differed: its table's index in the job, and the condition that identifies it.
pub(crate) type Mismatch = (usize, String);

/// Returns the FROM clause for the rows of `copy` that match a condition, in the shadow table's form.
async fn rows_of(
    conn: &mut ServerConn,
    table: &MovingTable,
    copy: &str,
    condition: &str,
) -> Result<String, ReshardError> {
    let Some(conversion) = table
        .conversion
        .as_ref()
        .filter(|_| copy != table.shadow_sql())
    else {
        return Ok(format!("{copy} WHERE {condition}"));
    };
    let rows = SourceRows {
        table,
        conversion,
        serving: copy,
        condition,
    };
    rows.converted(conn).await
}

/// A row count and the XOR of the row fingerprints.
pub(crate) type Checksum = (u64, u64);

/// Returns the checksum of the rows of a FROM clause.
pub(crate) async fn checksum(
    conn: &mut ServerConn,
    table: &MovingTable,
    from: &str,
) -> Result<Checksum, ReshardError> {
    let print = &table.fingerprint;
    let sql = format!("SELECT COUNT(*), BIT_XOR({print}) FROM {from}");
    let result = conn.run(&sql).await?.text_rows()?;
    let number = |n: usize| result.first()?.get(n)?.parse::<u64>().ok();
    let both = number(0).zip(number(1));
    Ok(both.ok_or(wire::Malformed("a checksum"))?)
}

/// The checksums of some rows in the serving and the shadow table, by shard.
pub(crate) struct Checksums {
    pub serving: BTreeMap<ShardId, Checksum>,
    pub shadow: BTreeMap<ShardId, Checksum>,
}

fn total(checksums: &BTreeMap<ShardId, Checksum>, shards: &[ShardId]) -> Checksum {
    let own = shards.iter().filter_map(|shard| checksums.get(shard));
    own.fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 ^ one.1))
}

/// Compares the serving table on some sources with the shadow tables that get their rows.
pub(crate) struct RowDiff<'d> {
    pub conns: &'d mut ShardConns,
    pub table_index: usize,
    pub table: &'d MovingTable,
    pub sources: &'d [ShardId],
    /// The current quoted name of the serving table.
    pub serving: &'d str,
}

impl<'d> RowDiff<'d> {
    /// Returns the shards whose shadow tables get the rows of the sources.
    fn targets(&self) -> &'d [ShardId] {
        if self.table.is_local() {
            self.sources
        } else {
            &self.table.targets
        }
    }

    /// Returns the mismatches that are [`duplicates`], by the rows that match a condition.
    pub(crate) async fn duplicates(&mut self, rows: &str) -> Result<Vec<Mismatch>, ReshardError> {
        let targets = self.targets();
        let found = duplicates::find(self.conns, self.table, targets, rows).await?;
        let mismatches = found.into_iter().map(|one| (self.table_index, one.row));
        Ok(mismatches.collect())
    }

    /// Returns the checksums of the rows that match a condition.
    pub(crate) async fn checksums(&mut self, rows: &str) -> Result<Checksums, ReshardError> {
        let table = self.table;
        let targets = self.targets();
        let expected = table.verified_rows(rows);
        Ok(Checksums {
            serving: self
                .checksums_of(self.sources, self.serving, &expected)
                .await?,
            shadow: self
                .checksums_of(targets, &table.shadow_sql(), rows)
                .await?,
        })
    }

    async fn checksums_of(
        &mut self,
        shards: &[ShardId],
        copy: &str,
        rows: &str,
    ) -> Result<BTreeMap<ShardId, Checksum>, ReshardError> {
        let table = self.table;
        let read = async |conn: &mut ServerConn| {
            let from = rows_of(conn, table, copy, rows).await?;
            checksum(conn, table, &from).await
        };
        self.conns.on_each(shards, read).await
    }

    /// Returns the sources and targets that should have the same rows, but do not.
    pub(crate) fn differing(&self, checksums: &Checksums) -> Vec<(&'d [ShardId], &'d [ShardId])> {
        let table = self.table;
        // Each shard has all rows of a reference table.
        let together = match table.to {
            Placement::Reference => 1,
            _ => table.targets.len().max(1),
        };
        let mut pairs = if table.is_local() {
            Vec::from_iter(self.sources.chunks(1).map(|own| (own, own)))
        } else {
            Vec::from_iter(
                table
                    .targets
                    .chunks(together)
                    .map(|targets| (self.sources, targets)),
            )
        };
        pairs.retain(|(sources, targets)| {
            total(&checksums.serving, sources) != total(&checksums.shadow, targets)
        });
        pairs
    }

    /// Returns the fingerprint of each row, by the condition that identifies it.
    async fn fingerprints(
        &mut self,
        shards: &[ShardId],
        copy: &str,
        rows: &str,
    ) -> Result<BTreeMap<String, u64>, ReshardError> {
        let table = self.table;
        let read = async |conn: &mut ServerConn| {
            let from = rows_of(conn, table, copy, rows).await?;
            let sql = format!(
                "SELECT {}, {} FROM {from}",
                table.fingerprint,
                table.key.select_list()
            );
            Ok(conn.rows_of(&sql).await?)
        };
        let mut out = BTreeMap::<String, u64>::new();
        for row in self.conns.on_each(shards, read).await?.values().flatten() {
            let Some((print, key)) = row.split_first() else {
                continue;
            };
            let condition = table.key.condition_of(&table.key.literals(key));
            // A duplicated row must differ from a single one.
            let print: u64 = print.parse().unwrap_or_default();
            let entry = out.entry(condition).or_default();
            *entry = entry.wrapping_mul(31).wrapping_add(print);
        }
        Ok(out)
    }

    /// Compares the rows that match a condition one by one, on the shards whose `checksums` differ.
    pub(crate) async fn list(
        &mut self,
        rows: &str,
        checksums: &Checksums,
    ) -> Result<BTreeSet<Mismatch>, ReshardError> {
        let expected = self.table.verified_rows(rows);
        let shadow = self.table.shadow_sql();
        let mut out = BTreeSet::new();
        for (sources, targets) in self.differing(checksums) {
            let old = self.fingerprints(sources, self.serving, &expected).await?;
            let new = self.fingerprints(targets, &shadow, rows).await?;
            let keys = old.keys().chain(new.keys());
            let differing = keys.filter(|key| old.get(*key) != new.get(*key));
            out.extend(differing.map(|key| (self.table_index, key.clone())));
        }
        Ok(out)
    }

    /// Returns those of a few rows, given as a condition, that differ.
    pub(crate) async fn mismatches(
        &mut self,
        rows: &str,
    ) -> Result<BTreeSet<Mismatch>, ReshardError> {
        let checksums = self.checksums(rows).await?;
        let mut mismatches = self.list(rows, &checksums).await?;
        mismatches.extend(self.duplicates(rows).await?);
        Ok(mismatches)
    }

    /// Returns those of any number of rows, each given as a condition, that differ.
    pub(crate) async fn recheck(
        &mut self,
        rows: &[&str],
    ) -> Result<BTreeSet<Mismatch>, ReshardError> {
        let mut out = BTreeSet::new();
        for some in rows.chunks(NAMED_MAX) {
            out.extend(self.mismatches(&some.join(" OR ")).await?);
        }
        Ok(out)
    }
}

/// Returns the mismatches that still differ. `serving` gives the current name of a serving table.
pub(crate) async fn recheck(
    conns: &mut ShardConns,
    tables: &[MovingTable],
    serving: impl Fn(&MovingTable) -> String,
    mismatches: &BTreeSet<Mismatch>,
) -> Result<BTreeSet<Mismatch>, ReshardError> {
    let mut out = BTreeSet::new();
    for (n, table) in tables.iter().enumerate() {
        let rows: Vec<&str> = mismatches
            .iter()
            .filter(|d| d.0 == n)
            .map(|d| &*d.1)
            .collect();
        let mut diff = RowDiff {
            conns,
            table_index: n,
            table,
            sources: &table.sources,
            serving: &serving(table),
        };
        out.extend(diff.recheck(&rows).await?);
    }
    Ok(out)
}
