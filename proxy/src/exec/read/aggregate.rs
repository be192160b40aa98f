//! Aggregate: combines adjacent rows with equal group keys into one row, and applies HAVING.
//!
//! The input rows are usually the shards' partial aggregates. In a *fold* they are single table rows, in the
//! order in which one server reads them, because GROUP_CONCAT and floating-point sums depend on that order.

mod accumulator;
mod conversion;
mod floating_point;
mod group_concat;
mod having;
mod sum_avg_min_max;

use self::accumulator::{Accumulator, Computed, GroupRow, INEXACT};
use self::floating_point::DoubleAggregate;
use self::group_concat::GroupConcat;
use self::having::Condition;
use super::abort::Abort;
use super::output::Output;
use super::row_layout::RowLayout;
use super::value::{ColumnReader, Value, compare};
use crate::exec::sink::{Row, RowSink};
use crate::session::client_io::ClientIo;
use crate::session::diagnostics::Diagnostics;
use errors::ReadError;
use errors::number::ER_CUT_VALUE_GROUP_CONCAT;
use router::bind::merge::MergeRoute;
use router::plan::select::merge::{ColumnAt, Combine};
use std::borrow::Cow;
use std::cell::RefCell;
use wire::Malformed;
use wire::double_text::DECIMALS_FLOATING;
use wire::resultset::RowFormat;

/// Maximum number of truncation warnings whose messages are stored, the same as in a session.
const TRUNCATIONS_MAX: u16 = 64;
/// Maximum bytes that the proxy concatenates for all values of one group. Longer values are left to a server.
const CONCAT_BYTES_MAX: usize = 64 << 20;

/// What a result reports besides its rows.
#[derive(Default)]
pub(super) struct Summary {
    pub found_rows: u64,
    /// The number of values that GROUP_CONCAT truncated in the proxy.
    pub truncations: u16,
    /// The warnings for the first of them.
    pub diagnostics: Diagnostics,
}

/// A column with an aggregate function.
struct Function<'a> {
    at: usize,
    is_folded: bool,
    accumulator: Box<dyn Accumulator + 'a>,
    result: Option<Computed>,
}

impl<'a> Function<'a> {
    fn new(
        at: ColumnAt,
        combine: &'a Combine,
        route: &MergeRoute,
        layout: &'a RowLayout<'a>,
    ) -> Option<Self> {
        let column = layout.shape.columns.get(layout.index_of(at))?;
        let accumulator: Box<dyn Accumulator> = match combine {
            Combine::Concat(plan) => Box::new(GroupConcat::new(plan, column, layout)?),
            Combine::Double(plan) => {
                let fold = route.fold.as_ref()?;
                let is_reordered = !route.output_order.is_empty() || !fold.keeps_group_order;
                if route.has_concat() && is_reordered && column.decimals < DECIMALS_FLOATING {
                    // A server that sorts twice rounds the value when it stores it in a temporary table.
                    return None;
                }
                let is_stored = fold.rounds(plan);
                Box::new(DoubleAggregate::new(plan, column, layout, is_stored)?)
            }
            _ => sum_avg_min_max::accumulator(combine, at, layout)?,
        };
        Some(Self {
            at: layout.index_of(at),
            is_folded: matches!(combine, Combine::Concat(_) | Combine::Double(_)),
            accumulator,
            result: None,
        })
    }
}

pub(super) struct Aggregate<'a> {
    route: &'a MergeRoute,
    layout: &'a RowLayout<'a>,
    sink: &'a dyn RowSink,
    out: &'a Output<'a>,
    /// The order of the input. Its first `width` keys identify a group.
    order: Vec<ColumnReader>,
    width: usize,
    parent_keys: Vec<ColumnReader>,
    functions: Vec<Function<'a>>,
    /// The columns without a function. If their bytes differ in a group, a server's row order decides.
    plain: Vec<usize>,
    having: Vec<Condition>,
    /// The number of rows in the current group.
    rows: u64,
    first_row: Vec<u8>,
    last_keys: Vec<Value>,
    encoded: Vec<u8>,
    summary: Summary,
}

impl<'a> Aggregate<'a> {
    /// Returns `None` if the values of the client's columns cannot be computed exactly.
    pub(super) fn new(
        route: &'a MergeRoute,
        layout: &'a RowLayout<'a>,
        sink: &'a dyn RowSink,
        out: &'a Output<'a>,
    ) -> Option<Self> {
        let groups = route.groups.as_ref()?;
        let sent = &layout.shape.columns[..layout.visible];
        if groups.columns.len() != sent.len()
            || !conversion::is_compatible(out.shape.columns, sent, layout.shape.format)
        {
            return None;
        }
        let mut functions = Vec::new();
        let mut plain = Vec::new();
        let visible = (0..).map(ColumnAt::Visible).zip(&groups.columns);
        for (at, combine) in visible.chain(groups.added.iter().map(|(at, c)| (*at, c))) {
            match combine {
                Combine::First => plain.push(layout.index_of(at)),
                _ => functions.push(Function::new(at, combine, route, layout)?),
            }
        }
        let having = route.having.iter().map(|h| Condition::new(h, layout));
        Some(Self {
            route,
            layout,
            sink,
            out,
            order: layout.order(&route.keys).ok()?,
            width: groups.keys,
            parent_keys: layout.order(&route.output_order).ok()?,
            functions,
            plain,
            having: having.collect::<Option<_>>()?,
            rows: 0,
            first_row: Vec::new(),
            last_keys: Vec::new(),
            encoded: Vec::new(),
            summary: Summary::default(),
        })
    }

    /// Ends the input. The summary counts the groups that satisfied HAVING.
    pub(super) fn finish(mut self, io: &mut ClientIo) -> Result<Summary, Abort> {
        if self.rows == 0 && self.width == 0 && !self.order.is_empty() && !self.has_enough() {
            // Without GROUP BY all rows form one group, but shards that group by extra keys return no row.
            return Err(Abort::NoRows);
        }
        self.end_group(io)?;
        Ok(self.summary)
    }

    /// True if the first row of a group is the one that a single server would read first.
    fn is_in_key_order(&self) -> bool {
        self.route.fold.as_ref().is_some_and(|f| f.is_in_key_order)
    }

    /// Adds a further row to the current group.
    fn add(&mut self, bytes: &[u8], keys: &[Value]) -> Result<(), Abort> {
        let last_keys = &self.last_keys[self.width..];
        let first = GroupRow::first(self.layout.shape, &self.first_row, last_keys);
        let row = GroupRow {
            bytes,
            number: self.rows + 1,
            keys,
            is_duplicate: compare(&self.order[self.width..], last_keys, keys).is_eq(),
            ..first
        };
        let mut buffered_bytes = 0;
        for Function { accumulator, .. } in &mut self.functions {
            if self.rows == 1 {
                accumulator.add(&first)?;
            }
            accumulator.add(&row)?;
            buffered_bytes += accumulator.buffered_bytes();
        }
        if buffered_bytes > CONCAT_BYTES_MAX {
            return Err(INEXACT);
        }
        for &at in self.plain.iter().filter(|_| !self.is_in_key_order()) {
            fall_back_if(first.cell(at)? != row.cell(at)?, self.out)?;
        }
        Ok(())
    }

    /// Completes the current group, and passes it to the parent if it satisfies HAVING.
    fn end_group(&mut self, io: &mut ClientIo) -> Result<(), Abort> {
        let rows = std::mem::take(&mut self.rows);
        if rows == 0 || self.has_enough() {
            return Ok(());
        }
        let last_keys = &self.last_keys[self.width..];
        let first = GroupRow::first(self.layout.shape, &self.first_row, last_keys);
        let is_in_key_order = self.is_in_key_order();
        for function in &mut self.functions {
            // The only partial aggregate of a group is its result, and need not be decoded.
            if rows == 1 && function.is_folded {
                function.accumulator.add(&first)?;
            }
            let may_differ = function.is_folded || !is_in_key_order;
            fall_back_if(may_differ && function.accumulator.is_ambiguous(), self.out)?;
            function.result = function.accumulator.finish(&first)?;
        }
        let mut is_match = true;
        for condition in &self.having {
            let value = self.value(&condition.reader)?;
            is_match &= condition.holds(&value).ok_or(INEXACT)?;
        }
        self.warn(is_match)?;
        if !is_match {
            return Ok(());
        }
        self.summary.found_rows += 1;
        let keys = self.parent_keys.iter().map(|key| self.value(key));
        let keys = keys.collect::<Result<_, _>>()?;
        self.encode()?;
        let row = Row::new(self.out.shape.columns, &self.encoded);
        self.sink.push(io, row.with_keys(keys));
        Ok(())
    }

    /// Returns a value of the completed group.
    fn value(&self, reader: &ColumnReader) -> Result<Value, Malformed> {
        match result_at(&self.functions, reader.at) {
            Some(result) => Ok(result.value.clone()),
            None => reader.value(&self.layout.shape, &self.first_row),
        }
    }

    /// Encodes the completed group as a row of the client's columns.
    fn encode(&mut self) -> Result<(), Malformed> {
        let shape = self.layout.shape;
        self.encoded.clear();
        if self.route.fold.is_none() && self.functions.iter().all(|f| f.result.is_none()) {
            return shape.put_first(&self.first_row, self.layout.visible, &mut self.encoded);
        }
        let mut cells = Vec::with_capacity(self.out.shape.columns.len());
        for (at, (from, to)) in shape.columns.iter().zip(self.out.shape.columns).enumerate() {
            let cell = match result_at(&self.functions, at) {
                Some(result) => Some(&result.cell[..]),
                None => shape.cell(&self.first_row, at)?,
            };
            let binary = cell.filter(|_| shape.format == RowFormat::Binary);
            let resized = binary.and_then(|cell| conversion::resized(cell, from, to));
            cells.push(resized.map(Cow::Owned).or(cell.map(Cow::Borrowed)));
        }
        let cells = cells.iter().map(Option::as_deref);
        self.out.shape.put_row(cells, &mut self.encoded);
        Ok(())
    }

    /// Records the truncation warnings of the completed group.
    fn warn(&mut self, is_match: bool) -> Result<(), Abort> {
        let route = self.route;
        let is_evaluated = route.limit.rows != Some(0) || route.counts_all;
        let Some(fold) = route.fold.as_ref().filter(|_| is_evaluated) else {
            return Ok(());
        };
        // In these cases, the row number in a warning depends on the server's plan.
        let is_odd = !fold.keeps_group_order || route.counts_all;
        let is_sent = is_match && self.summary.found_rows >= route.limit.offset;
        let is_needed = is_sent || is_odd || !route.output_order.is_empty();
        let accumulators = self.functions.iter_mut().map(|f| &mut f.accumulator);
        let mut truncations = Vec::from_iter(accumulators.filter_map(|a| a.truncation(is_needed)));
        truncations.sort_by_key(|truncation| truncation.order);
        for truncation in &truncations {
            if self.summary.truncations < TRUNCATIONS_MAX {
                let message = format!("Row {} was cut by GROUP_CONCAT()", truncation.row);
                self.summary
                    .diagnostics
                    .warn(ER_CUT_VALUE_GROUP_CONCAT, message);
            }
            self.summary.truncations = self.summary.truncations.saturating_add(1);
        }
        fall_back_if(is_odd && !truncations.is_empty(), self.out)
    }

    /// Adds a row to the current group, or starts the next group with it.
    fn accept(&mut self, io: &mut ClientIo, row: &[u8], keys: Vec<Value>) -> Result<(), Abort> {
        let mut pairs = self.order.iter().zip(&keys);
        if pairs.any(|(by, key)| by.is_truncated(key)) {
            return Err(Abort::Inexact(ReadError::GroupKeyTooLong));
        }
        if self.rows > 0 && compare(&self.order[..self.width], &self.last_keys, &keys).is_eq() {
            self.add(row, &keys[self.width..])?;
        } else {
            self.end_group(io)?;
            row.clone_into(&mut self.first_row);
        }
        self.rows += 1;
        self.last_keys = keys;
        Ok(())
    }

    fn has_enough(&self) -> bool {
        !self.route.counts_all && self.sink.has_enough()
    }
}

impl RowSink for RefCell<Aggregate<'_>> {
    fn push(&self, io: &mut ClientIo, row: Row<'_>) {
        let aggregate = &mut *self.borrow_mut();
        if let Err(abort) = aggregate.accept(io, row.bytes, row.keys) {
            aggregate.out.abort.set(Some(abort));
        }
    }

    fn has_enough(&self) -> bool {
        self.borrow().has_enough()
    }
}

fn result_at<'f>(functions: &'f [Function<'_>], at: usize) -> Option<&'f Computed> {
    functions.iter().find(|f| f.at == at)?.result.as_ref()
}

/// Leaves the choice among valid results to a server, unless the client has received rows.
fn fall_back_if(is_ambiguous: bool, out: &Output<'_>) -> Result<(), Abort> {
    if is_ambiguous && !out.writer.is_flushed() {
        return Err(Abort::Ambiguous);
    }
    Ok(())
}
