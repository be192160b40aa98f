//! In-memory sort for rows whose output order differs from their input order.

use super::value::{ColumnReader, Value};
use std::cmp::Ordering;

/// Maximum bytes of rows sorted in memory. Larger results are sorted by a server.
const SORT_BYTES_MAX: usize = 16 << 20;
/// Approximate memory overhead of a row, in bytes.
const ROW_OVERHEAD: usize = 128;

/// Buffers rows and returns them in sort order.
pub(super) struct SortBuffer {
    readers: Vec<ColumnReader>,
    rows: Vec<(Vec<Value>, Vec<u8>)>,
    bytes: usize,
    /// The number of leading rows that are needed.
    keep: Option<usize>,
}

impl SortBuffer {
    /// Creates a buffer that may discard all but the first `keep` rows.
    pub(super) fn new(readers: Vec<ColumnReader>, keep: Option<u64>) -> Self {
        Self {
            readers,
            rows: Vec::new(),
            bytes: 0,
            keep: keep.and_then(|k| usize::try_from(k).ok()),
        }
    }

    /// Adds a row. Returns false if the memory limit is exceeded.
    pub(super) fn add(&mut self, keys: Vec<Value>, row: Vec<u8>) -> bool {
        self.bytes += size(&keys, &row);
        self.rows.push((keys, row));
        if let Some(keep) = self.keep
            && self.rows.len() >= keep.saturating_mul(2).max(1024)
        {
            self.sort();
            self.rows.truncate(keep);
            self.bytes = self.rows.iter().map(|(k, r)| size(k, r)).sum();
        }
        self.bytes <= SORT_BYTES_MAX
    }

    fn sort(&mut self) {
        let readers = &self.readers;
        self.rows.sort_by(|(a, _), (b, _)| compare(readers, a, b));
    }

    /// Returns the rows in sort order.
    pub(super) fn finish(mut self) -> impl Iterator<Item = Vec<u8>> {
        self.sort();
        self.rows.into_iter().map(|(_, row)| row)
    }
}

fn size(keys: &[Value], row: &[u8]) -> usize {
    let of = |v: &Value| match v {
        Value::Bytes(b) => b.len(),
        _ => 0,
    };
    ROW_OVERHEAD + row.len() + keys.iter().map(|k| 40 + of(k)).sum::<usize>()
}

/// Compares two rows by their sort keys.
pub(super) fn compare(readers: &[ColumnReader], a: &[Value], b: &[Value]) -> Ordering {
    let each = readers.iter().zip(a.iter().zip(b));
    let mut each = each.map(|(reader, (a, b))| reader.compare(a, b));
    each.find(|o| o.is_ne()).unwrap_or(Ordering::Equal)
}
