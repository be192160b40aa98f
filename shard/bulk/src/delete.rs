//! Deletes the rows that satisfy a condition, one chunk per transaction.

use crate::primary_key::PrimaryKey;
use crate::{ChunkSize, KeyBound, PartSize, ProcessedChunk, TableScan};
use catalog::{Capability, Table};
use schema::partition::rows::is_sharding_key_indexed;
use shard::{ServerConn, ShardError};

/// The statements that delete the rows of partitions on one shard.
pub struct ChunkedDelete {
    table: String,
    condition: String,
    /// Set if the table is read in primary key order. Without an index on the sharding key, each chunk would
    /// otherwise read again all rows that stay.
    scan: Option<TableScan>,
}

impl ChunkedDelete {
    /// Chooses how to find the rows.
    pub async fn new(
        conn: &mut ServerConn,
        table: &Table,
        condition: &str,
    ) -> Result<Self, ShardError> {
        let is_indexed = is_sharding_key_indexed(conn, table).await?;
        let key = PrimaryKey::of(&table.definition)
            .ok()
            .filter(|_| !is_indexed);
        let scan = key.map(|key| TableScan {
            from: format!("{} {}", table.name.quoted(), key.index_hint()),
            key,
            filter: Some(condition.to_string()),
            large_bytes: None,
        });
        Ok(Self {
            table: table.name.quoted(),
            condition: condition.to_string(),
            scan,
        })
    }

    /// True if chunks end at keys. Otherwise the deleted rows are their own checkpoint.
    pub fn needs_checkpoints(&self) -> bool {
        self.scan.is_some()
    }

    /// Estimates the rows that are left. Only an index can tell.
    pub async fn size(&self, conn: &mut ServerConn) -> Result<PartSize, ShardError> {
        if self.scan.is_some() || !conn.has(Capability::SystemTables) {
            return Ok(PartSize::Unknown);
        }
        let rows = format!("{} WHERE {}", self.table, self.condition);
        Ok(PartSize::Rows(conn.explained_rows(&rows).await?))
    }

    /// Deletes the chunk after `low`, once the transactions that have changed its rows have ended.
    pub async fn next(
        &self,
        conn: &mut ServerConn,
        low: Option<&KeyBound>,
        size: &mut ChunkSize,
    ) -> Result<ProcessedChunk, ShardError> {
        let Some(scan) = &self.scan else {
            let limit = size.rows();
            let rows = self
                .delete(conn, &format!("{} LIMIT {limit}", self.condition))
                .await?;
            let end = (rows == u64::from(limit)).then(KeyBound::new);
            return Ok(ProcessedChunk { end, rows });
        };
        let end = scan.chunk_end(conn, low, None, size).await?;
        let rows = self
            .delete(conn, &scan.condition(low, end.as_ref()))
            .await?;
        Ok(ProcessedChunk { end, rows })
    }

    async fn delete(&self, conn: &mut ServerConn, rows: &str) -> Result<u64, ShardError> {
        let response = conn
            .run_write(&format!("DELETE FROM {} WHERE {rows}", self.table))
            .await?;
        Ok(response.ok.map_or(0, |ok| ok.affected_rows))
    }
}
