//! GROUP_CONCAT over the per-row strings that the shards produce. The strings arrive as UTF-8 or binary, but
//! a server measures their length in their own character set.

use super::accumulator::{Accumulator, Computed, GroupRow, INEXACT, Truncation};
use crate::exec::read::abort::Abort;
use crate::exec::read::row_layout::RowLayout;
use crate::exec::read::value::Value;
use router::plan::select::merge::{ColumnAt, FoldedConcat};
use wire::Malformed;
use wire::cells::is_unprefixed;
use wire::column::ResultColumn;

/// The unit in which a character set measures string length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Unit {
    Bytes,
    /// Bytes, but truncation keeps whole characters.
    Utf8,
    /// One byte per character, although a character may take more bytes in transit.
    Characters,
}

fn begins_character(byte: u8) -> bool {
    byte & 0xc0 != 0x80
}

impl Unit {
    /// Returns `None` for an unknown character set, or one that may encode the separator differently.
    fn of(charset: &[u8], separator: &[u8]) -> Option<Self> {
        match charset {
            b"binary" => Some(Self::Bytes),
            b"utf8mb4" => Some(Self::Utf8),
            b"utf8mb3" | b"utf8" if separator.iter().all(|b| *b < 0xf0) => Some(Self::Utf8),
            b"latin1" | b"ascii" if separator.is_ascii() => Some(Self::Characters),
            _ => None,
        }
    }

    fn length(self, text: &[u8]) -> usize {
        match self {
            Self::Bytes | Self::Utf8 => text.len(),
            Self::Characters => text.iter().filter(|b| begins_character(**b)).count(),
        }
    }

    /// Returns how many bytes of `text` remain after truncation to `length`.
    fn truncated_len(self, text: &[u8], length: usize) -> usize {
        let mut starts = (0..text.len()).filter(|at| begins_character(text[*at]));
        match self {
            _ if length >= self.length(text) => text.len(),
            Self::Bytes => length,
            Self::Utf8 => starts.rfind(|at| *at <= length).unwrap_or(0),
            Self::Characters => starts.nth(length).unwrap_or(text.len()),
        }
    }
}

/// The GROUP_CONCAT parameters, which are the same in all rows.
struct Params {
    unit: Unit,
    separator: Vec<u8>,
    length_max: usize,
    /// Beyond this length, only a server can compute the value.
    known_max: usize,
    rows_max: u64,
}

/// The state of one GROUP_CONCAT.
pub(super) struct GroupConcat<'a> {
    plan: &'a FoldedConcat,
    layout: &'a RowLayout<'a>,
    params: Option<Params>,
    group: Concatenation,
    /// Rows concatenated in earlier groups, which warnings count too.
    rows_before: u64,
}

/// The state of the current group.
#[derive(Default)]
struct Concatenation {
    /// The value so far; `None` while all rows have been NULL.
    value: Option<Vec<u8>>,
    length: usize,
    /// For DISTINCT, the string that was appended last.
    last: Vec<u8>,
    rows: u64,
    /// The number of the row at which the value was truncated.
    truncated_at: Option<u64>,
    has_null_key: bool,
    /// DISTINCT skipped an equal string with different bytes.
    is_ambiguous: bool,
}

impl<'a> GroupConcat<'a> {
    pub(super) fn new(
        plan: &'a FoldedConcat,
        column: &ResultColumn,
        layout: &'a RowLayout<'a>,
    ) -> Option<Self> {
        let text = layout.shape.columns.get(layout.index_of(plan.text))?;
        let is_alike = !is_unprefixed(column.kind) && column.collation == text.collation;
        is_alike.then_some(Self {
            plan,
            layout,
            params: None,
            group: Concatenation::default(),
            rows_before: 0,
        })
    }

    /// Reads an integer; `None` for NULL.
    fn number(&self, row: &GroupRow<'_>, at: ColumnAt) -> Result<Option<u64>, Malformed> {
        let reader = self.layout.number(at).ok_or(Malformed("string length"))?;
        Ok(row.value(&reader)?.unsigned())
    }

    fn read_params(&self, row: &GroupRow<'_>) -> Result<Params, Abort> {
        let cell = |at| row.cell(self.layout.index_of(at));
        let text = |at| cell(at).map(Option::unwrap_or_default);
        let number = |at| self.number(row, at)?.ok_or(INEXACT);
        let length = |at| number(at).map(|n| usize::try_from(n).unwrap_or(usize::MAX));
        let separator = self.plan.separator.map_or(Ok(&b","[..]), text)?;
        Ok(Params {
            unit: Unit::of(text(self.plan.charset)?, separator).ok_or(INEXACT)?,
            separator: separator.to_vec(),
            length_max: length(self.plan.length_max)?,
            known_max: length(self.plan.packet_max)?,
            rows_max: self.plan.limit.map_or(Ok(u64::MAX), number)?,
        })
    }
}

impl Accumulator for GroupConcat<'_> {
    fn add(&mut self, row: &GroupRow<'_>) -> Result<(), Abort> {
        if self.params.is_none() {
            self.params = Some(self.read_params(row)?);
        }
        if row.number == 1 {
            self.group = Concatenation::default();
        }
        let text = row.cell(self.layout.index_of(self.plan.text))?;
        let (Some(text), Some(params)) = (text, &self.params) else {
            return Ok(());
        };
        let full_length = self.number(row, self.plan.length)?;
        let group = &mut self.group;
        if self.plan.is_distinct {
            if row.is_duplicate {
                group.is_ambiguous |= text != group.last;
                return Ok(());
            }
            text.clone_into(&mut group.last);
        }
        let was_truncated = full_length.is_none_or(|length| length > params.length_max as u64);
        group.has_null_key |= row.keys.contains(&Value::Null);
        // A server truncates long strings before it sorts, and compares a NULL by whatever bytes are in its
        // place.
        if was_truncated && self.plan.is_sorted || group.has_null_key && group.value.is_some() {
            return Err(INEXACT);
        }
        let value = group.value.get_or_insert_default();
        if group.truncated_at.is_some() || group.rows >= params.rows_max {
            return Ok(());
        }
        let start = value.len();
        let room = params.length_max - group.length;
        if group.rows > 0 {
            value.extend_from_slice(&params.separator);
        }
        value.extend_from_slice(text);
        group.rows += 1;
        let more = params.unit.length(&value[start..]);
        if more > room || was_truncated {
            value.truncate(start + params.unit.truncated_len(&value[start..], room));
            group.truncated_at = Some(row.number);
        }
        group.length += more.min(room);
        if group.length > params.known_max {
            return Err(INEXACT);
        }
        Ok(())
    }

    fn finish(&mut self, _: &GroupRow<'_>) -> Result<Option<Computed>, Abort> {
        let value = Value::Null;
        Ok(self.group.value.take().map(|cell| Computed { value, cell }))
    }

    fn is_ambiguous(&self) -> bool {
        self.group.is_ambiguous
    }

    fn buffered_bytes(&self) -> usize {
        self.group.value.as_ref().map_or(0, Vec::len)
    }

    fn truncation(&mut self, is_needed: bool) -> Option<Truncation> {
        if self.plan.is_sorted && !is_needed {
            return None;
        }
        self.rows_before += self.group.rows;
        self.group.truncated_at.map(|at| Truncation {
            order: if self.plan.is_sorted { u64::MAX } else { at },
            row: self.rows_before,
        })
    }
}
