//! Cuts the rows of a table on one shard into chunks, in the order of a unique key.

use crate::ChunkSize;
use crate::primary_key::{Literal, PrimaryKey};
use catalog::definition::Column;
use shard::{ServerConn, ShardError};
use sql::ident::quote_name;

/// The types whose values can exceed 64 KiB.
const LARGE_TYPES: [&str; 5] = ["mediumtext", "mediumblob", "longtext", "longblob", "json"];

/// A position in the order of a key: one literal per column.
pub type KeyBound = Vec<Literal>;

/// Returns an expression for the length of a row's large values; `None` if it cannot have any.
pub fn large_column_bytes(columns: &[Column]) -> Option<String> {
    let is_large = |c: &&Column| c.generated.is_none() && LARGE_TYPES.contains(&c.base_type());
    let length = |c: &Column| format!("IFNULL(OCTET_LENGTH({}), 0)", quote_name(&c.name));
    let lengths = Vec::from_iter(columns.iter().filter(is_large).map(length));
    (!lengths.is_empty()).then(|| lengths.join(" + "))
}

/// The rows that a pass reads. A range of them is above `low`, up to and including `high`.
#[derive(Debug, Clone)]
pub struct TableScan {
    /// The quoted table name, with any index hint.
    pub from: String,
    /// The key that orders the rows.
    pub key: PrimaryKey,
    /// The condition that the rows meet.
    pub filter: Option<String>,
    /// See [`large_column_bytes`]; `None` if the pass does not touch such values.
    pub large_bytes: Option<String>,
}

impl TableScan {
    /// Builds the condition for the rows of a range.
    pub fn condition(&self, low: Option<&KeyBound>, high: Option<&KeyBound>) -> String {
        let between = self.key.between(low.map(|b| &b[..]), high.map(|b| &b[..]));
        match &self.filter {
            Some(filter) => format!("({filter}) AND {between}"),
            None => between,
        }
    }

    /// Builds the query of [`Self::key_at`].
    pub fn key_query(
        &self,
        low: Option<&KeyBound>,
        high: Option<&KeyBound>,
        position: u64,
    ) -> String {
        format!(
            "SELECT {} FROM {} WHERE {} ORDER BY {} LIMIT {}, 1",
            self.key.select_list(),
            self.from,
            self.condition(low, high),
            self.key.order(),
            position.saturating_sub(1)
        )
    }

    /// Returns the key of a range's row at `position`, counted from 1; `None` if it has fewer rows.
    pub async fn key_at(
        &self,
        conn: &mut ServerConn,
        low: Option<&KeyBound>,
        high: Option<&KeyBound>,
        position: u64,
    ) -> Result<Option<KeyBound>, ShardError> {
        let rows = conn.rows_of(&self.key_query(low, high, position)).await?;
        Ok(rows.first().map(|row| self.key.literals(row)))
    }

    /// Returns the end of a range's first chunk; `None` if the whole range fits into one.
    pub async fn chunk_end(
        &self,
        conn: &mut ServerConn,
        low: Option<&KeyBound>,
        high: Option<&KeyBound>,
        size: &mut ChunkSize,
    ) -> Result<Option<KeyBound>, ShardError> {
        loop {
            let end = self.key_at(conn, low, high, size.rows().into()).await?;
            let Some(bytes) = &self.large_bytes else {
                return Ok(end);
            };
            let chunk = self.condition(low, end.as_ref().or(high));
            let sql = format!(
                "SELECT COUNT(*), SUM({bytes}) FROM {} WHERE {chunk}",
                self.from
            );
            let sums = conn.rows_of(&sql).await?;
            let sum = |n: usize| sums.first()?.get(n)?.parse::<u64>().ok();
            if !size.shrink_to_bytes(sum(0).unwrap_or(0), sum(1).unwrap_or(0)) {
                return Ok(end);
            }
        }
    }
}
