//! The rows of several streams in one order, groups put together, sent to the client.

use super::describe;
use super::fit::Fit;
use super::fold::Folds;
use super::fold::row::{FoldError, FoldedRow};
use super::group::{Column, Group};
use super::sort::{Sorted, compare};
use super::value::Value;
use crate::exec::streams::{ServerConns, Streams};
use crate::registry::SessionInfo;
use crate::session::Stop;
use crate::session::client_io::{ClientIo, OUT_BYTES_MAX};
use crate::session::waiting::unless_ended;
use crate::worker::Worker;
use catalog::ShardId;
use errors::{AvailabilityError, ReadError};
use router::plan::key_literals::KeyLiterals;
use router::plan::merge::{ColumnAt, MergeRoute};
use wire::Malformed;
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::result_writer::ResultWriter;
use wire::resultset::RowFormat;

/// Bytes of rows that may be held back.
const HELD_BYTES_MAX: usize = 4 << 20;

/// Merges the answers of one statement.
pub(super) struct Merge<'s, C> {
    worker: &'s Worker,
    io: &'s mut ClientIo,
    info: &'s SessionInfo,
    conns: &'s mut C,
    streams: &'s mut Streams,
    /// The keys of the row that each stream is at; `None` at its end.
    heads: Vec<Option<Vec<Value>>>,
    pub taken: Taken,
    /// Nothing goes to the client yet; with the limits of streams, to go beyond which ends the merge.
    pub held_back: Option<&'s [u64]>,
    literals: Option<ColumnAt>,
    status: u16,
    writer: Option<ResultWriter>,
    /// The client has something of the answer.
    pub is_flushed: bool,
    /// Rows of the order so far, those left out among them.
    seen: u64,
    offset: u64,
    limit: Option<u64>,
    row: Vec<u8>,
    /// SQL_CALC_FOUND_ROWS: rows behind the limit are counted.
    counts_all: bool,
    /// Groups that satisfied HAVING so far.
    groups: u64,
    pub folds: Folds,
    /// The columns of the client, if they are not those that shards send.
    pub described: Option<&'s [ResultColumn]>,
}

/// The rows of the order so far, those of the offset among them.
pub(super) struct Taken {
    /// How many each stream gave.
    pub counts: Vec<u64>,
    /// The stream that gave the last.
    pub last: usize,
    /// Their keys, while they are held back.
    pub keys: Vec<Vec<Value>>,
    /// The stream of each of these.
    pub streams: Vec<usize>,
    /// What each has in the route's column of literals; `None` where that cannot stand in a statement.
    pub literals: Vec<Option<String>>,
    /// The keys of each stream's next row, once the merge is over.
    pub next: Vec<Option<Vec<Value>>>,
    bytes: usize,
}

impl<'s, C: ServerConns> Merge<'s, C> {
    /// At the start of the answers.
    pub(super) fn of(
        (worker, io, info): (&'s Worker, &'s mut ClientIo, &'s SessionInfo),
        conns: &'s mut C,
        streams: &'s mut Streams,
        status: u16,
        counts_all: bool,
    ) -> Self {
        Self {
            worker,
            io,
            info,
            conns,
            taken: Taken {
                counts: vec![0; streams.len()],
                last: 0,
                keys: Vec::new(),
                streams: Vec::new(),
                literals: Vec::new(),
                next: Vec::new(),
                bytes: 0,
            },
            held_back: None,
            literals: None,
            heads: vec![None; streams.len()],
            streams,
            status,
            writer: None,
            is_flushed: false,
            seen: 0,
            offset: 0,
            limit: None,
            row: Vec::new(),
            counts_all,
            groups: 0,
            folds: Folds::default(),
            described: None,
        }
    }

    /// Merges all; the writer waits to be ended.
    pub(super) async fn run(
        &mut self,
        route: &MergeRoute,
        format: RowFormat,
    ) -> Result<ResultWriter, End> {
        (self.offset, self.limit) = (route.offset, route.limit);
        self.literals = route.literals;
        for n in 0..self.streams.len() {
            let opened = self.streams.open(n, self.conns);
            unless_ended(self.worker, self.io, self.info, opened).await??;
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
                // A change of structure is under way.
                let shard = self.worker.catalog().shard_name(shard).to_string();
                return Err(End::Stop(
                    AvailabilityError::OtherStructure { shard }.into(),
                ));
            }
        }
        let alike = (1..self.streams.len()).all(is_alike);
        let fit = Fit::of(self.worker, route, &columns, format).await?;
        let fit = fit.filter(|_| alike).ok_or(End::Unfit)?;
        let sent = columns.get(..fit.visible).unwrap_or_default();
        let agrees = self
            .described
            .is_none_or(|d| describe::agrees(d, sent, format));
        let folds = Folds::of(route, &fit.shape(), fit.visible);
        self.folds = folds.filter(|_| agrees).ok_or(End::Unfit)?;
        match (&fit.groups, fit.keys.is_empty()) {
            (None, true) => self.any_order(&fit).await?,
            (None, false) => self.sorted(&fit).await?,
            (Some(columns), _) if fit.leave.is_empty() => {
                self.grouped(&fit, columns, route, &mut None).await?;
            }
            (Some(columns), _) => {
                let keep = route.limit.map(|l| l.saturating_add(route.offset));
                let mut sorted = Some(Sorted::new(fit.leave.clone(), keep));
                self.grouped(&fit, columns, route, &mut sorted).await?;
                for row in sorted.into_iter().flat_map(Sorted::finish) {
                    self.send(&fit, &row).await?;
                }
            }
        }
        self.begin(&fit);
        if self.counts_all {
            self.count_all(&fit).await?;
        }
        self.writer.take().ok_or(End::Unfit)
    }

    /// Counts what there would have been without LIMIT.
    async fn count_all(&mut self, fit: &Fit) -> Result<(), End> {
        if fit.groups.is_some() {
            self.seen = self.groups;
            return Ok(());
        }
        self.seen = 0;
        for n in 0..self.streams.len() {
            while self.streams.get(n).1.end().is_none() {
                let next = self.streams.next_of(n, self.conns);
                unless_ended(self.worker, self.io, self.info, next).await??;
            }
            let conn = self.conns.server_conn(self.streams.get(n).0)?;
            let found = conn.found_rows().await?;
            self.seen += found.ok_or_else(|| conn.broken("FOUND_ROWS() without a number"))?;
        }
        Ok(())
    }

    /// FOUND_ROWS(), once all is merged.
    pub(super) fn found_rows(&self) -> u64 {
        match self.limit {
            Some(0) if !self.counts_all => 0,
            _ => self.seen,
        }
    }

    /// The rows that were merged.
    pub(super) fn into_taken(self) -> Taken {
        Taken {
            next: self.heads,
            ..self.taken
        }
    }

    /// Shards of which no row was needed.
    pub(super) fn unused(&self) -> Vec<ShardId> {
        (0..self.streams.len())
            .filter(|n| self.taken.counts[*n] == 0)
            .map(|n| self.streams.get(n).0)
            .collect()
    }

    /// Rows of one shard after those of another.
    async fn any_order(&mut self, fit: &Fit) -> Result<(), End> {
        self.begin(fit);
        for n in 0..self.streams.len() {
            while !self.is_over() {
                self.advance(fit, n).await?;
                if self.heads[n].is_none() {
                    break;
                }
                self.pass(fit, n).await?;
            }
        }
        Ok(())
    }

    /// Sorted streams.
    async fn sorted(&mut self, fit: &Fit) -> Result<(), End> {
        for n in 0..self.streams.len() {
            self.advance(fit, n).await?;
        }
        self.begin(fit);
        while let Some(n) = self.smallest(fit).filter(|_| !self.is_over()) {
            self.pass(fit, n).await?;
            self.advance(fit, n).await?;
        }
        Ok(())
    }

    /// Streams of groups, sorted by their keys.
    async fn grouped(
        &mut self,
        fit: &Fit,
        columns: &[(usize, Column)],
        route: &MergeRoute,
        sorted: &mut Option<Sorted>,
    ) -> Result<(), End> {
        let width = route.groups.as_ref().map_or(0, |g| g.keys);
        let (by, rest) = fit.keys.split_at_checked(width).ok_or(End::Unfit)?;
        for n in 0..self.streams.len() {
            self.advance(fit, n).await?;
        }
        let shows_first = route.fold.as_ref().is_some_and(|f| f.is_in_key_order);
        let mut group: Option<Group> = None;
        while let Some(n) = self.smallest(fit) {
            let keys = self.heads[n].take().unwrap_or_default();
            if fit.keys.iter().zip(&keys).any(|(by, key)| by.is_cut(key)) {
                return Err(End::Cut(ReadError::SortedInPart));
            }
            let row = self.streams.get(n).1.row();
            match &mut group {
                Some(g) if compare(by, &g.keys, &keys).is_eq() => {
                    let last = g.keys.get(width..).unwrap_or_default();
                    let next = keys.get(width..).unwrap_or_default();
                    let folded = FoldedRow::of(row, next, compare(rest, last, next).is_ne());
                    let added = g.add(columns, &fit.shape(), (row, folded.is_different));
                    g.keys = keys;
                    let folded = self.folds.add(&fit.shape(), folded);
                    self.folded(n, folded)?;
                    let alike = self.checked(n, added)? || shows_first;
                    if g.overflows() {
                        return Err(End::Cut(ReadError::LongSum));
                    }
                    if !alike && !self.is_flushed {
                        return Err(End::Ambiguous);
                    }
                }
                _ => {
                    let next = Group::of(row, keys);
                    if let Some(done) = group.replace(next) {
                        self.leave((fit, route), columns, done, sorted).await?;
                    }
                    if sorted.is_none() && self.is_over() && !self.counts_all {
                        return Ok(());
                    }
                    if let Some(g) = &group {
                        let first =
                            FoldedRow::of(&g.row, g.keys.get(width..).unwrap_or_default(), true);
                        let begun = self.folds.begin(&fit.shape(), first);
                        self.folded(n, begun)?;
                    }
                }
            }
            self.advance(fit, n).await?;
        }
        match group {
            Some(done) => self.leave((fit, route), columns, done, sorted).await,
            // All rows together are a group, and shards that group by more have none if there is no row.
            None if width == 0 && !rest.is_empty() => Err(End::NoRows),
            None => Ok(()),
        }
    }

    /// A group is whole.
    async fn leave(
        &mut self,
        (fit, route): (&Fit, &MergeRoute),
        columns: &[(usize, Column)],
        mut group: Group,
        sorted: &mut Option<Sorted>,
    ) -> Result<(), End> {
        let shape = fit.shape();
        let finished = self.folds.finish(&shape, &mut group);
        self.folded(0, finished)?;
        let mut is_kept = true;
        for condition in &fit.having {
            let value = group.value(&condition.reader, columns, &shape);
            let holds = condition.holds(&self.checked(0, value)?);
            is_kept &= holds.ok_or(End::Cut(ReadError::NotFolded))?;
        }
        if let Some(fold) = route
            .fold
            .as_ref()
            .filter(|_| self.limit != Some(0) || self.counts_all)
        {
            // Which rows a server has counted by a cut depends on its plan then.
            let is_odd = !fold.keeps_group_order || self.counts_all;
            let is_sent = is_kept && self.seen >= self.offset;
            let is_cut = self.folds.warn(is_sent || sorted.is_some() || is_odd);
            self.folds.is_unsure |= is_cut && is_odd;
        }
        if self.folds.is_unsure && !self.is_flushed {
            return Err(End::Ambiguous);
        }
        if !is_kept {
            return Ok(());
        }
        self.groups += 1;
        let mut row = std::mem::take(&mut self.row);
        row.clear();
        let put = group.put((columns, fit.visible), &shape, &mut row);
        self.checked(0, put)?;
        if let Some(described) = self.described {
            let columns = shape.columns.get(..fit.visible).unwrap_or_default();
            let restated = describe::restate(&mut row, &RowShape { columns, ..shape }, described);
            self.checked(0, restated)?;
        }
        let Some(sorted) = sorted else {
            self.send(fit, &row).await?;
            self.row = row;
            return Ok(());
        };
        let keys = fit.leave.iter().map(|r| group.value(r, columns, &shape));
        let keys = keys.collect::<Result<Vec<_>, _>>();
        let keys = self.checked(0, keys)?;
        match sorted.add(keys, row) {
            true => Ok(()),
            false => Err(End::Unfit),
        }
    }

    /// The stream whose row comes first.
    fn smallest(&self, fit: &Fit) -> Option<usize> {
        let mut best: Option<(usize, &Vec<Value>)> = None;
        for (n, head) in self.heads.iter().enumerate() {
            let Some(keys) = head else { continue };
            let is_first = best.is_none_or(|(_, b)| compare(&fit.keys, keys, b).is_lt());
            if is_first {
                best = Some((n, keys));
            }
        }
        best.map(|(n, _)| n)
    }

    /// Moves a stream to its next row.
    async fn advance(&mut self, fit: &Fit, n: usize) -> Result<(), End> {
        let more = match self.streams.try_next_of(n, self.conns).await? {
            Some(more) => more,
            None => {
                // What is there goes out while this waits.
                if fit.groups.is_none() && self.writer.as_ref().is_some_and(|w| w.rows > 0) {
                    self.flush().await?;
                }
                let next = self.streams.next_of(n, self.conns);
                unless_ended(self.worker, self.io, self.info, next).await??
            }
        };
        let limit = self.held_back.and_then(|limits| limits.get(n));
        if !more && limit == Some(&self.taken.counts[n]) && !self.is_over() {
            return Err(End::Unproven);
        }
        self.heads[n] = match more {
            false => None,
            true => {
                let (row, shape) = (self.streams.get(n).1.row(), fit.shape());
                let values = fit.keys.iter().map(|k| k.value(&shape, row));
                let values = values.collect::<Result<Vec<_>, Malformed>>();
                Some(self.checked(n, values)?)
            }
        };
        Ok(())
    }

    fn checked<T>(&mut self, n: usize, result: Result<T, Malformed>) -> Result<T, End> {
        match result {
            Ok(value) => Ok(value),
            Err(e) => {
                let shard = self.streams.get(n).0;
                Err(self.conns.server_conn(shard)?.broken(e).into())
            }
        }
    }

    fn folded(&mut self, n: usize, result: Result<(), FoldError>) -> Result<(), End> {
        match result {
            Ok(()) => Ok(()),
            Err(FoldError::Malformed(e)) => self.checked(n, Err(e)),
            Err(FoldError::Beyond(error)) => Err(End::Cut(error)),
        }
    }

    /// True if no row behind those seen is wanted.
    fn is_over(&self) -> bool {
        let end = self.limit.map(|l| self.offset.saturating_add(l));
        end.is_some_and(|end| self.seen >= end)
    }

    fn begin(&mut self, fit: &Fit) {
        if self.writer.is_some() {
            return;
        }
        let (caps, status) = (self.io.capabilities, self.status);
        let columns = fit.columns.get(..fit.visible).unwrap_or_default();
        let (columns, writer) = (self.described.unwrap_or(columns), &mut self.writer);
        self.io.put_packets(|out, seq| {
            *writer = Some(ResultWriter::begin(out, seq, columns, caps, status));
        });
    }

    /// Sends the row that a stream is at, without the columns that were added.
    async fn pass(&mut self, fit: &Fit, n: usize) -> Result<(), End> {
        self.taken.counts[n] += 1;
        if self.held_back.is_some() {
            self.taken.last = n;
            self.taken.keys.extend(self.heads[n].clone());
            self.taken.streams.push(n);
            if let Some(at) = self.literals {
                let cell = fit.shape().cell(self.streams.get(n).1.row(), fit.place(at));
                let literals = cell.map(|cell| KeyLiterals::checked(cell?));
                let literals = self.checked(n, literals)?;
                self.taken.literals.push(literals);
            }
            self.taken.bytes += self.streams.get(n).1.row().len();
            if self.taken.bytes > HELD_BYTES_MAX {
                return Err(End::Unproven);
            }
        }
        self.seen += 1;
        if self.seen <= self.offset {
            return Ok(());
        }
        let Self {
            io,
            streams,
            writer: Some(writer),
            ..
        } = self
        else {
            return Err(End::Unfit);
        };
        let row = streams.get(n).1.row();
        let mut cut = Ok(());
        io.put_packets(|out, seq| match fit.visible == fit.columns.len() {
            true => writer.row(out, seq, row),
            false => writer.row_with(out, seq, |b| {
                cut = fit.shape().put_first(row, fit.visible, b);
            }),
        });
        self.checked(n, cut)?;
        self.flush_some().await
    }

    /// Sends a row, if it is wanted.
    async fn send(&mut self, fit: &Fit, row: &[u8]) -> Result<(), End> {
        self.begin(fit);
        if self.is_over() {
            return Ok(());
        }
        self.seen += 1;
        if self.seen <= self.offset {
            return Ok(());
        }
        if let Some(writer) = &mut self.writer {
            self.io.put_packets(|out, seq| writer.row(out, seq, row));
        }
        self.flush_some().await
    }

    async fn flush_some(&mut self) -> Result<(), End> {
        // Until the client has something, a group that cannot be folded lets the statement run on copies.
        let bytes_max = match self.is_flushed || self.folds.is_empty() {
            true => OUT_BYTES_MAX,
            false => HELD_BYTES_MAX,
        };
        match self.io.queued() > bytes_max {
            true => self.flush().await,
            false => Ok(()),
        }
    }

    async fn flush(&mut self) -> Result<(), End> {
        if self.held_back.is_some() {
            return Ok(());
        }
        self.is_flushed = true;
        Ok(self.io.flush().await.map_err(|_| Stop::Gone)?)
    }
}

/// Why it goes no further.
pub(super) enum End {
    Stop(Stop),
    Unfit,
    /// Rows of one group show themselves differently: one server would choose by the order of its rows.
    Ambiguous,
    /// No shard has a row, so each of them has the answer to the client's statement.
    NoRows,
    /// Rows that are held back may not be the first, or are too many bytes for that.
    Unproven,
    /// Values are longer than servers keep them: the error for a client that has rows already.
    Cut(ReadError),
}

impl<E: Into<Stop>> From<E> for End {
    fn from(e: E) -> Self {
        End::Stop(e.into())
    }
}
