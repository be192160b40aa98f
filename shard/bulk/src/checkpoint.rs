//! Checkpoints, stored on the shards in `shardwright_sys.reshard`. Repeating a chunk is harmless but skipping
//! one is not, so a position is saved only after all rows before it are processed.
//!
//! The column `table_id` holds a whole [`PartId`]. For the backfill, that is the table's id.

use crate::{BulkPass, KeyBound, PartId};
use catalog::{Catalog, JobId, TableId};
use shard::{ServerConn, ShardError};
use sql::literal::quote_string;
use std::collections::BTreeSet;

const NUMBER_SHIFT: u32 = 40;
const PASS_SHIFT: u32 = 56;
/// Resharding has pseudo table ids of its own above this one.
const STORED_ID_MAX: u64 = 1 << 62;
/// Separates the literals of a key.
const LITERAL_SEPARATOR: &str = "\n";
/// Precedes the findings, which are a JSON array.
const FINDINGS_SEPARATOR: &str = "\n\n";
/// A longer checkpoint is not saved; the previous one stays valid.
const BYTES_MAX: usize = 1 << 20;

/// How far a part has got.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PartCheckpoint {
    /// The key up to which rows are processed; `None` if all are.
    pub end: Option<KeyBound>,
    pub rows: u64,
    pub findings: Vec<String>,
}

fn stored_id(id: PartId) -> u64 {
    ((id.pass as u64) << PASS_SHIFT) | (u64::from(id.number) << NUMBER_SHIFT) | id.table.0
}

fn first_id(pass: BulkPass) -> u64 {
    stored_id(PartId::of(pass, TableId(0)))
}

impl PartCheckpoint {
    fn encode(&self) -> String {
        let key = self.end.as_ref().map(|end| end.join(LITERAL_SEPARATOR));
        let key = key.unwrap_or_default();
        if self.findings.is_empty() {
            return key;
        }
        let findings = serde_json::Value::from(self.findings.clone());
        format!("{key}{FINDINGS_SEPARATOR}{findings}")
    }

    fn decode(place: &str, rows: u64) -> Option<Self> {
        let (key, findings) = place
            .split_once(FINDINGS_SEPARATOR)
            .unwrap_or((place, "[]"));
        let literals = key.split(LITERAL_SEPARATOR).map(str::to_string);
        Some(Self {
            end: (!key.is_empty()).then(|| literals.collect()),
            rows,
            findings: serde_json::from_str(findings).ok()?,
        })
    }

    pub(crate) async fn load(
        conn: &mut ServerConn,
        job: JobId,
        id: PartId,
    ) -> Result<Option<Self>, ShardError> {
        let sql = format!(
            "SELECT place, copied_rows FROM shardwright_sys.reshard \
             WHERE job = {} AND direction = 'there' AND table_id = {}",
            job.0,
            stored_id(id)
        );
        let rows = conn.rows_of(&sql).await?;
        let decode = |row: &Vec<String>| Self::decode(row.first()?, row.get(1)?.parse().ok()?);
        Ok(rows.first().and_then(decode))
    }

    pub(crate) async fn save(
        &self,
        conn: &mut ServerConn,
        job: JobId,
        id: PartId,
    ) -> Result<(), ShardError> {
        let place = self.encode();
        if place.len() > BYTES_MAX {
            return Ok(());
        }
        let sql = format!(
            "REPLACE INTO shardwright_sys.reshard (job, direction, table_id, place, copied_rows) \
             VALUES ({}, 'there', {}, {}, {})",
            job.0,
            stored_id(id),
            quote_string(&place),
            self.rows
        );
        conn.run_write(&sql).await.map(drop)
    }
}

/// Returns true if a shard's checkpoint says that all rows of a part are processed.
pub async fn is_complete(
    conn: &mut ServerConn,
    job: JobId,
    id: PartId,
) -> Result<bool, ShardError> {
    let checkpoint = PartCheckpoint::load(conn, job, id).await?;
    Ok(checkpoint.is_some_and(|checkpoint| checkpoint.end.is_none()))
}

/// Deletes a shard's checkpoints of one pass, so that it starts again.
pub async fn clear_checkpoints(
    conn: &mut ServerConn,
    job: JobId,
    pass: BulkPass,
) -> Result<(), ShardError> {
    let sql = format!(
        "DELETE FROM shardwright_sys.reshard \
         WHERE job = {} AND direction = 'there' AND table_id >= {} AND table_id < {}",
        job.0,
        first_id(pass) + 1,
        first_id(pass) + (1 << PASS_SHIFT)
    );
    conn.run_write(&sql).await.map(drop)
}

/// Deletes a shard's checkpoints of jobs that have ended. Only resharding jobs have a cleanup of their own.
pub(crate) async fn sweep(conn: &mut ServerConn, catalog: &Catalog) -> Result<(), ShardError> {
    let sql = format!(
        "SELECT job FROM shardwright_sys.reshard WHERE table_id >= {} AND table_id < {STORED_ID_MAX}",
        first_id(BulkPass::IndexBuild)
    );
    let rows = conn.rows_of(&sql).await?;
    let jobs = rows.iter().filter_map(|row| row.first()?.parse().ok());
    let is_running = |job: u64| catalog.job_leases().any(|lease| lease.id == JobId(job));
    let has_ended = |job: &u64| *job <= catalog.last_id && !is_running(*job);
    for job in BTreeSet::from_iter(jobs.filter(has_ended)) {
        let sql = format!("DELETE FROM shardwright_sys.reshard WHERE job = {job}");
        conn.run_write(&sql).await?;
    }
    Ok(())
}

/// Commits a small write. With semi-sync, a replica then has everything that the server logged before it.
pub async fn commit_probe(conn: &mut ServerConn) -> Result<(), ShardError> {
    // No job has the id 0.
    let sql = "INSERT INTO shardwright_sys.reshard (job, direction, table_id, place, copied_rows) \
               VALUES (0, 'there', 0, '', 0) ON DUPLICATE KEY UPDATE copied_rows = copied_rows + 1";
    conn.run(sql).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backfill_checkpoints_of_earlier_versions_are_read() {
        assert_eq!(stored_id(PartId::of(BulkPass::Backfill, TableId(7))), 7);
        let end = |place| PartCheckpoint::decode(place, 0).unwrap().end;
        assert_eq!(end("1\nx'0A'").unwrap(), ["1", "x'0A'"]);
        assert_eq!(end(""), None);
    }

    #[test]
    fn findings_survive_with_and_without_a_key() {
        for end in [None, Some(vec!["1".to_string(), "2".to_string()])] {
            let checkpoint = PartCheckpoint {
                end,
                rows: 3,
                findings: vec!["(`a\n\nb` = 1)".to_string()],
            };
            let decoded = PartCheckpoint::decode(&checkpoint.encode(), 3);
            assert_eq!(decoded, Some(checkpoint));
        }
    }
}
