//! Merges row streams in sort order, combines groups and writes the result to the sink.

use super::column_metadata;
use super::fold::Folds;
use super::fold::row::{FoldError, FoldedRow};
use super::group::{Aggregation, Group};
use super::row_layout::RowLayout;
use super::sort::{SortBuffer, compare};
use super::value::Value;
use crate::exec::backend::row_streams::{ServerConns, Streams};
use crate::exec::sink::writer::SinkWriter;
use crate::registry::SessionInfo;
use crate::session::ExecError;
use crate::session::branches::Branches;
use crate::session::cancellation::cancellable;
use crate::session::client_io::ClientIo;
use crate::worker::Worker;
use catalog::ShardId;
use errors::{AvailabilityError, ReadError};
use router::bind::merge::MergeRoute;
use router::plan::locking::key_literals::KeyLiterals;
use router::plan::select::merge::ColumnAt;
use wire::Malformed;
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::resultset::RowFormat;

/// Maximum bytes of rows buffered before they are sent to the client.
const BUFFERED_BYTES_MAX: usize = 4 << 20;

/// Merges the shards' results for one statement.
pub(super) struct Merge<'s, 'w, C> {
    worker: &'s Worker,
    io: &'s mut ClientIo,
    info: &'s SessionInfo,
    conns: &'s mut C,
    streams: &'s mut Streams,
    /// The sort keys of each stream's current row; `None` once the stream has ended.
    heads: Vec<Option<Vec<Value>>>,
    pub taken: MergedRows,
    /// If set, output stays buffered, and reading past a stream's row limit aborts the merge.
    pub buffer_limits: Option<&'s [u64]>,
    literals: Option<ColumnAt>,
    writer: &'s mut SinkWriter<'w>,
    /// Rows merged so far, including those that OFFSET skips.
    seen: u64,
    offset: u64,
    limit: Option<u64>,
    row: Vec<u8>,
    /// SQL_CALC_FOUND_ROWS: rows beyond the limit are counted.
    counts_all: bool,
    /// The shards whose FOUND_ROWS() has yet to be added to `seen`.
    uncounted: Vec<ShardId>,
    /// The number of groups that have satisfied HAVING so far.
    groups: u64,
    pub folds: Folds,
    /// The client's column definitions, if they differ from those that the shards send.
    pub described: Option<&'s [ResultColumn]>,
}

/// The rows merged so far, including those that OFFSET skips.
pub(super) struct MergedRows {
    /// The number of rows taken from each stream.
    pub counts: Vec<u64>,
    /// The stream that supplied the last row.
    pub last: usize,
    /// The sort keys of each row, recorded while output is buffered.
    pub keys: Vec<Vec<Value>>,
    /// The stream of each recorded row.
    pub streams: Vec<usize>,
    /// Each row's value in the route's key literal column; `None` if it cannot be used in SQL.
    pub literals: Vec<Option<String>>,
    /// The sort keys of each stream's next row, once the merge has ended.
    pub next: Vec<Option<Vec<Value>>>,
    bytes: usize,
}

impl Merge<'_, '_, Branches> {
    /// Completes the count of SQL_CALC_FOUND_ROWS after a successful [`Self::run`].
    pub(super) async fn count_on_shards(&mut self) -> Result<(), Abort> {
        let counting = self.conns.run_on_each(&self.uncounted, async |conn| {
            let found = conn.found_rows().await?;
            found.ok_or_else(|| conn.broken("FOUND_ROWS() did not return a number"))
        });
        for found in counting.await.into_values() {
            self.seen += found?;
        }
        Ok(())
    }
}

impl<'s, 'w, C: ServerConns> Merge<'s, 'w, C> {
    /// Creates a merge over streams that have not been read yet.
    pub(super) fn of(
        (worker, io, info): (&'s Worker, &'s mut ClientIo, &'s SessionInfo),
        conns: &'s mut C,
        streams: &'s mut Streams,
        writer: &'s mut SinkWriter<'w>,
        counts_all: bool,
    ) -> Self {
        Self {
            worker,
            io,
            info,
            conns,
            taken: MergedRows {
                counts: vec![0; streams.len()],
                last: 0,
                keys: Vec::new(),
                streams: Vec::new(),
                literals: Vec::new(),
                next: Vec::new(),
                bytes: 0,
            },
            buffer_limits: None,
            literals: None,
            heads: vec![None; streams.len()],
            streams,
            writer,
            seen: 0,
            offset: 0,
            limit: None,
            row: Vec::new(),
            counts_all,
            uncounted: Vec::new(),
            groups: 0,
            folds: Folds::default(),
            described: None,
        }
    }

    /// Merges all streams. The caller ends the result.
    pub(super) async fn run(&mut self, route: &MergeRoute, format: RowFormat) -> Result<(), Abort> {
        (self.offset, self.limit) = (route.offset, route.limit);
        self.literals = route.literals;
        for n in 0..self.streams.len() {
            let opened = self.streams.open(n, self.conns);
            cancellable(self.worker, self.io, self.info, opened).await??;
        }
        let columns = self.streams.get(0).1.columns().to_vec();
        let is_alike = |n| {
            let other = self.streams.get(n).1.columns();
            let mut pairs = other.iter().zip(&columns);
            other.len() == columns.len() && pairs.all(|(a, b)| a.kind == b.kind)
        };
        for n in 1..self.streams.len() {
            let (shard, other) = self.streams.get(n);
            let others = other.columns().iter().map(|c| &c.name);
            if others.ne(columns.iter().map(|c| &c.name)) {
                // A schema change is in progress.
                let shard = self.worker.catalog().shard_name(shard).to_string();
                return Err(Abort::Failed(
                    AvailabilityError::SchemaMismatch { shard }.into(),
                ));
            }
        }
        let alike = (1..self.streams.len()).all(is_alike);
        let layout = RowLayout::of(self.worker, route, &columns, format).await?;
        let layout = layout.filter(|_| alike).ok_or(Abort::Unsupported)?;
        let sent = columns.get(..layout.visible).unwrap_or_default();
        let is_compatible = self
            .described
            .is_none_or(|d| column_metadata::is_compatible(d, sent, format));
        let folds = Folds::of(route, &layout.shape(), layout.visible);
        self.folds = folds.filter(|_| is_compatible).ok_or(Abort::Unsupported)?;
        match (&layout.groups, layout.keys.is_empty()) {
            (None, true) => self.any_order(&layout).await?,
            (None, false) => self.sorted(&layout).await?,
            (Some(columns), _) if layout.output_order.is_empty() => {
                self.grouped(&layout, columns, route, &mut None).await?;
            }
            (Some(columns), _) => {
                let keep = route.limit.map(|l| l.saturating_add(route.offset));
                let mut sorted = Some(SortBuffer::new(layout.output_order.clone(), keep));
                self.grouped(&layout, columns, route, &mut sorted).await?;
                for row in sorted.into_iter().flat_map(SortBuffer::finish) {
                    self.send(&layout, &row).await?;
                }
            }
        }
        self.begin(&layout);
        if self.counts_all {
            self.count_all(&layout).await?;
        }
        Ok(())
    }

    /// Counts the rows that the result would have without LIMIT, or leaves that to `count_on_shards`.
    async fn count_all(&mut self, layout: &RowLayout) -> Result<(), Abort> {
        if layout.groups.is_some() {
            self.seen = self.groups;
            return Ok(());
        }
        self.seen = 0;
        for n in 0..self.streams.len() {
            while self.streams.get(n).1.end().is_none() {
                let next = self.streams.next_of(n, self.conns);
                cancellable(self.worker, self.io, self.info, next).await??;
            }
            self.uncounted.push(self.streams.get(n).0);
        }
        Ok(())
    }

    /// Returns the value of FOUND_ROWS(), once the merge has ended.
    pub(super) fn found_rows(&self) -> u64 {
        match self.limit {
            Some(0) if !self.counts_all => 0,
            _ => self.seen,
        }
    }

    /// Returns the merged rows.
    pub(super) fn into_rows(self) -> MergedRows {
        MergedRows {
            next: self.heads,
            ..self.taken
        }
    }

    /// Returns the shards that contributed no row.
    pub(super) fn unused(&self) -> Vec<ShardId> {
        (0..self.streams.len())
            .filter(|n| self.taken.counts[*n] == 0)
            .map(|n| self.streams.get(n).0)
            .collect()
    }

    /// Concatenates unsorted streams.
    async fn any_order(&mut self, layout: &RowLayout) -> Result<(), Abort> {
        self.begin(layout);
        for n in 0..self.streams.len() {
            while !self.at_limit() {
                self.advance(layout, n).await?;
                if self.heads[n].is_none() {
                    break;
                }
                self.send_current(layout, n).await?;
            }
        }
        Ok(())
    }

    /// Merges sorted streams.
    async fn sorted(&mut self, layout: &RowLayout) -> Result<(), Abort> {
        for n in 0..self.streams.len() {
            self.advance(layout, n).await?;
        }
        self.begin(layout);
        while let Some(n) = self.smallest(layout).filter(|_| !self.at_limit()) {
            self.send_current(layout, n).await?;
            self.advance(layout, n).await?;
        }
        Ok(())
    }

    /// Merges streams that are sorted by their group keys, and combines each group.
    async fn grouped(
        &mut self,
        layout: &RowLayout,
        columns: &[(usize, Aggregation)],
        route: &MergeRoute,
        sorted: &mut Option<SortBuffer>,
    ) -> Result<(), Abort> {
        let width = route.groups.as_ref().map_or(0, |g| g.keys);
        let (by, rest) = layout
            .keys
            .split_at_checked(width)
            .ok_or(Abort::Unsupported)?;
        for n in 0..self.streams.len() {
            self.advance(layout, n).await?;
        }
        let shows_first = route.fold.as_ref().is_some_and(|f| f.is_in_key_order);
        let mut group: Option<Group> = None;
        while let Some(n) = self.smallest(layout) {
            let keys = self.heads[n].take().unwrap_or_default();
            let mut pairs = layout.keys.iter().zip(&keys);
            if pairs.any(|(by, key)| by.is_truncated(key)) {
                return Err(Abort::Inexact(ReadError::GroupKeyTooLong));
            }
            let row = self.streams.get(n).1.row();
            match &mut group {
                Some(g) if compare(by, &g.keys, &keys).is_eq() => {
                    let last = g.keys.get(width..).unwrap_or_default();
                    let next = keys.get(width..).unwrap_or_default();
                    let folded = FoldedRow::of(row, next, compare(rest, last, next).is_ne());
                    let added = g.add(columns, &layout.shape(), (row, folded.is_different));
                    g.keys = keys;
                    let folded = self.folds.add(&layout.shape(), folded);
                    self.folded(n, folded)?;
                    let alike = self.checked(n, added)? || shows_first;
                    if g.overflows() {
                        return Err(Abort::Inexact(ReadError::SumTooLong));
                    }
                    if !alike && !self.writer.is_flushed() {
                        return Err(Abort::Ambiguous);
                    }
                }
                _ => {
                    let next = Group::of(row, keys);
                    if let Some(done) = group.replace(next) {
                        self.end_group((layout, route), columns, done, sorted)
                            .await?;
                    }
                    if sorted.is_none() && self.at_limit() && !self.counts_all {
                        return Ok(());
                    }
                    if let Some(g) = &group {
                        let first =
                            FoldedRow::of(&g.row, g.keys.get(width..).unwrap_or_default(), true);
                        let begun = self.folds.begin(&layout.shape(), first);
                        self.folded(n, begun)?;
                    }
                }
            }
            self.advance(layout, n).await?;
        }
        match group {
            Some(done) => self.end_group((layout, route), columns, done, sorted).await,
            // Without GROUP BY all rows form one group, but shards that group by extra keys return no row.
            None if width == 0 && !rest.is_empty() => Err(Abort::NoRows),
            None => Ok(()),
        }
    }

    /// Finishes a complete group: applies HAVING, then sends its row or adds it to the sort buffer.
    async fn end_group(
        &mut self,
        (layout, route): (&RowLayout, &MergeRoute),
        columns: &[(usize, Aggregation)],
        mut group: Group,
        sorted: &mut Option<SortBuffer>,
    ) -> Result<(), Abort> {
        let shape = layout.shape();
        let finished = self.folds.finish(&shape, &mut group);
        self.folded(0, finished)?;
        let mut is_match = true;
        for condition in &layout.having {
            let value = group.value(&condition.reader, columns, &shape);
            let holds = condition.holds(&self.checked(0, value)?);
            is_match &= holds.ok_or(Abort::Inexact(ReadError::InexactAggregate))?;
        }
        if let Some(fold) = route
            .fold
            .as_ref()
            .filter(|_| self.limit != Some(0) || self.counts_all)
        {
            // In these cases, the row number in a truncation warning depends on the server's plan.
            let is_odd = !fold.keeps_group_order || self.counts_all;
            let is_sent = is_match && self.seen >= self.offset;
            let is_truncated = self.folds.warn(is_sent || sorted.is_some() || is_odd);
            self.folds.is_unsure |= is_truncated && is_odd;
        }
        if self.folds.is_unsure && !self.writer.is_flushed() {
            return Err(Abort::Ambiguous);
        }
        if !is_match {
            return Ok(());
        }
        self.groups += 1;
        let mut row = std::mem::take(&mut self.row);
        row.clear();
        let put = group.put((columns, layout.visible), &shape, &mut row);
        self.checked(0, put)?;
        if let Some(described) = self.described {
            let columns = shape.columns.get(..layout.visible).unwrap_or_default();
            let reencoded =
                column_metadata::reencode(&mut row, &RowShape { columns, ..shape }, described);
            self.checked(0, reencoded)?;
        }
        let Some(sorted) = sorted else {
            self.send(layout, &row).await?;
            self.row = row;
            return Ok(());
        };
        let keys = layout
            .output_order
            .iter()
            .map(|r| group.value(r, columns, &shape));
        let keys = keys.collect::<Result<Vec<_>, _>>();
        let keys = self.checked(0, keys)?;
        if sorted.add(keys, row) {
            Ok(())
        } else {
            Err(Abort::Unsupported)
        }
    }

    /// Returns the stream whose current row sorts first.
    fn smallest(&self, layout: &RowLayout) -> Option<usize> {
        let mut best: Option<(usize, &Vec<Value>)> = None;
        for (n, head) in self.heads.iter().enumerate() {
            let Some(keys) = head else { continue };
            let is_first = best.is_none_or(|(_, b)| compare(&layout.keys, keys, b).is_lt());
            if is_first {
                best = Some((n, keys));
            }
        }
        best.map(|(n, _)| n)
    }

    /// Advances a stream to its next row.
    async fn advance(&mut self, layout: &RowLayout, n: usize) -> Result<(), Abort> {
        let more = match self.streams.try_next_of(n, self.conns).await? {
            Some(more) => more,
            None => {
                // Send the queued rows while waiting.
                if layout.groups.is_none() && self.writer.rows > 0 && self.buffer_limits.is_none() {
                    self.writer.flush(self.io).await?;
                }
                let next = self.streams.next_of(n, self.conns);
                cancellable(self.worker, self.io, self.info, next).await??
            }
        };
        let limit = self.buffer_limits.and_then(|limits| limits.get(n));
        if !more && limit == Some(&self.taken.counts[n]) && !self.at_limit() {
            return Err(Abort::Unproven);
        }
        self.heads[n] = if more {
            let (row, shape) = (self.streams.get(n).1.row(), layout.shape());
            let values = layout.keys.iter().map(|k| k.value(&shape, row));
            let values = values.collect::<Result<Vec<_>, Malformed>>();
            Some(self.checked(n, values)?)
        } else {
            None
        };
        Ok(())
    }

    fn checked<T>(&mut self, n: usize, result: Result<T, Malformed>) -> Result<T, Abort> {
        match result {
            Ok(value) => Ok(value),
            Err(e) => {
                let shard = self.streams.get(n).0;
                Err(self.conns.server_conn(shard)?.broken(e).into())
            }
        }
    }

    fn folded(&mut self, n: usize, result: Result<(), FoldError>) -> Result<(), Abort> {
        match result {
            Ok(()) => Ok(()),
            Err(FoldError::Malformed(e)) => self.checked(n, Err(e)),
            Err(FoldError::Inexact(error)) => Err(Abort::Inexact(error)),
        }
    }

    /// True once the limit is reached, or the sink needs no more rows.
    fn at_limit(&self) -> bool {
        let end = self.limit.map(|l| self.offset.saturating_add(l));
        // A lock plan is proven only for all rows up to the limit.
        let has_enough = self.buffer_limits.is_none() && self.writer.has_enough();
        has_enough || end.is_some_and(|end| self.seen >= end)
    }

    fn begin(&mut self, layout: &RowLayout) {
        let columns = layout.columns.get(..layout.visible).unwrap_or_default();
        self.writer
            .begin(self.io, self.described.unwrap_or(columns));
    }

    /// Sends a stream's current row without its helper columns.
    async fn send_current(&mut self, layout: &RowLayout, n: usize) -> Result<(), Abort> {
        self.taken.counts[n] += 1;
        if self.buffer_limits.is_some() {
            self.taken.last = n;
            self.taken.keys.extend(self.heads[n].clone());
            self.taken.streams.push(n);
            if let Some(at) = self.literals {
                let cell = layout
                    .shape()
                    .cell(self.streams.get(n).1.row(), layout.index_of(at));
                let literals = cell.map(|cell| KeyLiterals::checked(cell?));
                let literals = self.checked(n, literals)?;
                self.taken.literals.push(literals);
            }
            self.taken.bytes += self.streams.get(n).1.row().len();
            if self.taken.bytes > BUFFERED_BYTES_MAX {
                return Err(Abort::Unproven);
            }
        }
        self.seen += 1;
        if self.seen <= self.offset {
            return Ok(());
        }
        let row = self.streams.get(n).1.row();
        if layout.visible == layout.columns.len() {
            self.writer.push(self.io, row);
        } else {
            self.row.clear();
            let cut = layout.shape().put_first(row, layout.visible, &mut self.row);
            self.checked(n, cut)?;
            self.writer.push(self.io, &self.row);
        }
        self.flush_some().await
    }

    /// Sends a row unless OFFSET or LIMIT excludes it.
    async fn send(&mut self, layout: &RowLayout, row: &[u8]) -> Result<(), Abort> {
        self.begin(layout);
        if self.at_limit() {
            return Ok(());
        }
        self.seen += 1;
        if self.seen <= self.offset {
            return Ok(());
        }
        self.writer.push(self.io, row);
        self.flush_some().await
    }

    async fn flush_some(&mut self) -> Result<(), Abort> {
        // Until rows are sent, a group that cannot be folded can still fall back to a gather.
        let may_fall_back = !self.folds.is_empty() && self.writer.bytes <= BUFFERED_BYTES_MAX;
        if !may_fall_back && self.buffer_limits.is_none() {
            self.writer.flush_if_full(self.io).await?;
        }
        Ok(())
    }
}

/// The reason why a merge was aborted.
pub(super) enum Abort {
    Failed(ExecError),
    Unsupported,
    /// Equal values in a group have different bytes. A single server would choose by its row order.
    Ambiguous,
    /// No shard has a row, so any one shard can compute the result of the client's statement.
    NoRows,
    /// The buffered rows may not be the first rows, or they exceed the buffer.
    Unproven,
    /// Values are longer than a server keeps them. Holds the error for a client that has already received
    /// rows.
    Inexact(ReadError),
}

impl<E: Into<ExecError>> From<E> for Abort {
    fn from(e: E) -> Self {
        Abort::Failed(e.into())
    }
}
