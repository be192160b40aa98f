//! Sort: orders rows in memory. Under a limit, it keeps only the first ones.

use super::output::Output;
use super::row_operator::{Abort, RowOperator};
use super::value::{ColumnReader, Value, compare};

/// Maximum bytes of rows sorted in memory. Larger results are sorted by a server.
const SORT_BYTES_MAX: usize = 16 << 20;
/// Approximate memory overhead of a row, in bytes.
const ROW_OVERHEAD: usize = 128;

/// Buffers rows and returns them in sort order.
pub(super) struct Sort {
    readers: Vec<ColumnReader>,
    rows: Vec<(Vec<Value>, Vec<u8>)>,
    bytes: usize,
    /// The number of leading rows that are needed.
    keep: Option<usize>,
}

impl Sort {
    /// Creates a sort that may discard all but the first `keep` rows.
    pub(super) fn new(readers: Vec<ColumnReader>, keep: Option<u64>) -> Self {
        Self {
            readers,
            rows: Vec::new(),
            bytes: 0,
            keep: keep.and_then(|k| usize::try_from(k).ok()),
        }
    }

    fn sort(&mut self) {
        let readers = &self.readers;
        self.rows.sort_by(|(a, _), (b, _)| compare(readers, a, b));
    }

    /// Passes the rows to `parent` in sort order.
    pub(super) async fn finish(
        mut self,
        parent: &mut dyn RowOperator,
        out: &mut Output<'_, '_>,
    ) -> Result<(), Abort> {
        self.sort();
        for (keys, row) in self.rows {
            parent.push(out, &row, keys)?;
            out.flush_if_full().await?;
        }
        Ok(())
    }
}

impl RowOperator for Sort {
    fn push(&mut self, _: &mut Output<'_, '_>, row: &[u8], keys: Vec<Value>) -> Result<(), Abort> {
        self.bytes += size(&keys, row);
        self.rows.push((keys, row.to_vec()));
        if let Some(keep) = self.keep
            && self.rows.len() >= keep.saturating_mul(2).max(1024)
        {
            self.sort();
            self.rows.truncate(keep);
            self.bytes = self.rows.iter().map(|(k, r)| size(k, r)).sum();
        }
        if self.bytes > SORT_BYTES_MAX {
            return Err(Abort::Unsupported);
        }
        Ok(())
    }
}

fn size(keys: &[Value], row: &[u8]) -> usize {
    let of = |v: &Value| match v {
        Value::Bytes(b) => b.len(),
        _ => 0,
    };
    ROW_OVERHEAD + row.len() + keys.iter().map(|k| 40 + of(k)).sum::<usize>()
}
