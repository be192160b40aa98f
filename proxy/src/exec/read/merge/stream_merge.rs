//! The k-way merge of the shards' row streams.

use crate::exec::backend::row_streams::{ServerConns, Streams};
use crate::exec::read::abort::Abort;
use crate::exec::read::output::{BUFFERED_BYTES_MAX, Flushing, Output};
use crate::exec::read::row_layout::RowLayout;
use crate::exec::read::value::{ColumnReader, Value, compare};
use crate::exec::sink::{Row, RowSink};
use crate::registry::SessionInfo;
use crate::session::cancellation::cancellable;
use crate::session::client_io::ClientIo;
use crate::worker::Worker;
use errors::AvailabilityError;
use router::bind::merge::MergeRoute;
use router::plan::locking::key_literals::KeyLiterals;
use wire::column::ResultColumn;

/// Merges the shards' results for one statement.
pub(super) struct Merge<'s, C> {
    pub worker: &'s Worker,
    pub info: &'s SessionInfo,
    pub io: &'s mut ClientIo,
    pub route: &'s MergeRoute,
    pub conns: &'s mut C,
    pub streams: &'s mut Streams,
    /// If set, the rows are recorded in `taken`, and reading past a stream's row limit aborts the merge.
    pub lock_limits: Option<&'s [u64]>,
    pub taken: MergedRows,
}

/// The rows merged so far, including those that OFFSET skips.
#[derive(Default)]
pub(super) struct MergedRows {
    /// The number of rows taken from each stream.
    pub counts: Vec<u64>,
    /// The stream that was read last. It supplied the last row, if the merge reached its limit.
    pub last: usize,
    /// The sort keys of each recorded row.
    pub keys: Vec<Vec<Value>>,
    /// The stream of each recorded row.
    pub streams: Vec<usize>,
    /// Each row's value in the route's key literal column; `None` if it cannot be used in SQL.
    pub literals: Vec<Option<String>>,
    /// The sort keys of each stream's next row; `None` once the stream has ended.
    pub next: Vec<Option<Vec<Value>>>,
    bytes: usize,
}

impl<C: ServerConns> Merge<'_, C> {
    /// Reads the column definitions, which must be the same on all shards.
    pub(super) async fn open(&mut self) -> Result<Vec<ResultColumn>, Abort> {
        self.taken.counts = vec![0; self.streams.len()];
        self.taken.next = vec![None; self.streams.len()];
        for n in 0..self.streams.len() {
            let opened = self.streams.open(n, self.conns);
            cancellable(self.worker, self.io, self.info, opened).await??;
        }
        let columns = self.streams.get(0).1.columns();
        let mut is_alike = true;
        for n in 1..self.streams.len() {
            let (shard, stream) = self.streams.get(n);
            let others = stream.columns();
            let names = others.iter().map(|c| &c.name);
            if names.ne(columns.iter().map(|c| &c.name)) {
                // A schema change is in progress.
                let shard = self.worker.catalog().shard_name(shard).to_string();
                return Err(AvailabilityError::SchemaMismatch { shard }.into());
            }
            is_alike &= others.iter().zip(columns).all(|(a, b)| a.kind == b.kind);
        }
        is_alike.then(|| columns.to_vec()).ok_or(Abort::Unsupported)
    }

    /// Passes rows to `sink` until it has enough: in sort order, or without keys shard by shard.
    pub(super) async fn run(
        &mut self,
        layout: &RowLayout<'_>,
        sink: &dyn RowSink,
        out: &Output<'_>,
    ) -> Result<(), Abort> {
        let order = layout.order(&self.route.keys)?;
        let mut unread = 0..self.streams.len();
        if !order.is_empty() {
            for n in &mut unread {
                self.advance(n, layout, &order, sink, out).await?;
            }
        }
        while !sink.has_enough() {
            let first = self.smallest(&order);
            if let Some(n) = first {
                let keys = self.take(n, layout)?;
                let row = Row::new(layout.shape.columns, self.streams.get(n).1.row());
                sink.push(self.io, row.with_keys(keys));
                out.after_row(self.io).await?;
            }
            // The row after the last one matters only for ties in a sort order.
            let is_done = order.is_empty() && sink.has_enough();
            match first.or_else(|| unread.next()) {
                Some(n) if !is_done => self.advance(n, layout, &order, sink, out).await?,
                _ => break,
            }
        }
        Ok(())
    }

    /// Returns the stream whose current row sorts first.
    fn smallest(&self, order: &[ColumnReader]) -> Option<usize> {
        let heads = self.taken.next.iter().enumerate();
        let heads = heads.filter_map(|(n, keys)| Some((n, keys.as_ref()?)));
        Some(heads.min_by(|(_, a), (_, b)| compare(order, a, b))?.0)
    }

    /// Advances a stream to its next row, and decodes its keys.
    async fn advance(
        &mut self,
        index: usize,
        layout: &RowLayout<'_>,
        order: &[ColumnReader],
        sink: &dyn RowSink,
        out: &Output<'_>,
    ) -> Result<(), Abort> {
        self.taken.last = index;
        let has_row = match self.streams.try_next_of(index, self.conns).await? {
            Some(has_row) => has_row,
            None => {
                if out.flushing == Flushing::Early && out.writer.rows.get() > 0 {
                    out.writer.flush(self.io).await?;
                }
                let next = self.streams.next_of(index, self.conns);
                cancellable(self.worker, self.io, self.info, next).await??
            }
        };
        let limit = self.lock_limits.and_then(|limits| limits.get(index));
        if !has_row && limit == Some(&self.taken.counts[index]) && !sink.has_enough() {
            return Err(Abort::Unproven);
        }
        let stream = self.streams.get(index).1;
        let keys = order.iter().map(|k| k.value(&layout.shape, stream.row()));
        self.taken.next[index] = has_row
            .then(|| keys.collect::<Result<_, _>>())
            .transpose()?;
        Ok(())
    }

    /// Counts a stream's current row as merged, and returns its keys.
    fn take(&mut self, index: usize, layout: &RowLayout<'_>) -> Result<Vec<Value>, Abort> {
        let taken = &mut self.taken;
        let keys = taken.next[index].replace(Vec::new()).unwrap_or_default();
        taken.counts[index] += 1;
        taken.last = index;
        if self.lock_limits.is_some() {
            let row = self.streams.get(index).1.row();
            taken.keys.push(keys.clone());
            taken.streams.push(index);
            if let Some(at) = self.route.literals {
                let cell = layout.shape.cell(row, layout.index_of(at))?;
                taken.literals.push(cell.and_then(KeyLiterals::checked));
            }
            taken.bytes += row.len();
            if taken.bytes > BUFFERED_BYTES_MAX {
                return Err(Abort::Unproven);
            }
        }
        Ok(keys)
    }
}
