//! Sort: orders rows in memory. Under a limit, it keeps only the first ones.

use super::abort::Abort;
use super::output::Output;
use super::value::{ColumnReader, Value, compare};
use crate::exec::sink::{Row, RowSink};
use crate::session::client_io::ClientIo;
use std::cell::RefCell;
use wire::column::ResultColumn;

/// Maximum bytes of rows sorted in memory. Larger results are sorted by a server.
const SORT_BYTES_MAX: usize = 16 << 20;
/// Approximate memory overhead of a row, in bytes.
const ROW_OVERHEAD: usize = 128;

/// Buffers rows and returns them in sort order.
pub(super) struct Sort<'a> {
    out: &'a Output<'a>,
    columns: Vec<ResultColumn>,
    readers: Vec<ColumnReader>,
    rows: Vec<(Vec<Value>, Vec<u8>)>,
    bytes: usize,
    /// The number of leading rows that are needed.
    keep: Option<usize>,
}

impl<'a> Sort<'a> {
    /// Creates a sort that may discard all but the first `keep` rows.
    pub(super) fn new(readers: Vec<ColumnReader>, keep: Option<u64>, out: &'a Output<'a>) -> Self {
        Self {
            out,
            columns: Vec::new(),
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

    /// Passes the rows to `sink` in sort order.
    pub(super) async fn finish(
        mut self,
        io: &mut ClientIo,
        sink: &dyn RowSink,
    ) -> Result<(), Abort> {
        self.sort();
        for (_, row) in self.rows {
            sink.push(io, Row::new(&self.columns, &row));
            self.out.after_row(io).await?;
        }
        Ok(())
    }
}

impl RowSink for RefCell<Sort<'_>> {
    fn push(&self, _io: &mut ClientIo, row: Row<'_>) {
        let sort = &mut *self.borrow_mut();
        if sort.columns.is_empty() {
            sort.columns = row.columns.to_vec();
        }
        sort.bytes += size(&row.keys, row.bytes);
        sort.rows.push((row.keys, row.bytes.to_vec()));
        if let Some(keep) = sort.keep
            && sort.rows.len() >= keep.saturating_mul(2).max(1024)
        {
            sort.sort();
            sort.rows.truncate(keep);
            sort.bytes = sort.rows.iter().map(|(k, r)| size(k, r)).sum();
        }
        if sort.bytes > SORT_BYTES_MAX {
            sort.out.abort.set(Some(Abort::Unsupported));
        }
    }
}

fn size(keys: &[Value], row: &[u8]) -> usize {
    let of = |v: &Value| match v {
        Value::Bytes(b) => b.len(),
        _ => 0,
    };
    ROW_OVERHEAD + row.len() + keys.iter().map(|k| 40 + of(k)).sum::<usize>()
}
