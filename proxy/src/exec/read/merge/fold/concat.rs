//! GROUP_CONCAT over the per-row strings that the shards produce. The strings arrive as UTF-8 or binary, but
//! a server measures their length in their own character set.

use super::row::{FoldError, FoldedRow};
use crate::exec::read::merge::value::{ColumnReader, Value};
use errors::ReadError;
use router::plan::select::merge::{ColumnAt, FoldedConcat};
use wire::Malformed;
use wire::cells::{RowShape, is_unprefixed};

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

/// A warning that a value was truncated.
pub(super) struct Truncation {
    /// Sort key for the warnings of one group.
    pub order: u64,
    /// The row number in the warning.
    pub row: u64,
}

/// The state of one GROUP_CONCAT.
pub(super) struct GroupConcat {
    plan: FoldedConcat,
    /// The column index of the per-row string. Helper columns start at `visible`.
    text_at: usize,
    visible: usize,
    params: Option<Params>,
    /// The value so far; `None` while all rows have been NULL.
    value: Option<Vec<u8>>,
    length: usize,
    /// For DISTINCT, the string that was appended last.
    last: Vec<u8>,
    /// Rows concatenated in this group. Warnings count those of earlier groups (`rows_before`) too.
    rows: u64,
    rows_before: u64,
    /// The number, within the group, of the row at which the value was truncated.
    truncated_at: Option<u64>,
    /// An ORDER BY key was NULL in this group.
    has_null_key: bool,
}

impl GroupConcat {
    /// Creates the aggregate for column `at`. Helper columns start at `visible`.
    pub(super) fn new(
        plan: &FoldedConcat,
        shape: &RowShape<'_>,
        (at, visible): (usize, usize),
    ) -> Option<Self> {
        let text_at = match plan.text {
            ColumnAt::Visible(n) => n,
            ColumnAt::Hidden(n) => visible + n,
        };
        let (shown, text) = (shape.columns.get(at)?, shape.columns.get(text_at)?);
        let is_alike = !is_unprefixed(shown.kind) && shown.collation == text.collation;
        is_alike.then_some(Self {
            plan: *plan,
            text_at,
            visible,
            params: None,
            value: None,
            length: 0,
            last: Vec::new(),
            rows: 0,
            rows_before: 0,
            truncated_at: None,
            has_null_key: false,
        })
    }

    /// Reads the integer in helper column `n`; `None` for NULL.
    fn number(&self, shape: &RowShape<'_>, row: &[u8], n: usize) -> Result<Option<u64>, Malformed> {
        let reader =
            ColumnReader::of_value(shape, self.visible + n).ok_or(Malformed("string length"))?;
        Ok(match reader.value(shape, row)? {
            Value::Int(number) => u64::try_from(number).ok(),
            _ => None,
        })
    }

    fn read_params(&self, shape: &RowShape<'_>, row: &[u8]) -> Result<Params, FoldError> {
        let inexact = || FoldError::Inexact(ReadError::InexactAggregate);
        let text = |n| {
            shape
                .cell(row, self.visible + n)
                .map(Option::unwrap_or_default)
        };
        let number = |n| self.number(shape, row, n)?.ok_or_else(inexact);
        let length = |n| number(n).map(|n| usize::try_from(n).unwrap_or(usize::MAX));
        let separator = self.plan.separator.map_or(Ok(&b","[..]), text)?;
        Ok(Params {
            unit: Unit::of(text(self.plan.charset)?, separator).ok_or_else(inexact)?,
            separator: separator.to_vec(),
            length_max: length(self.plan.length_max)?,
            known_max: length(self.plan.packet_max)?,
            rows_max: self.plan.limit.map_or(Ok(u64::MAX), number)?,
        })
    }

    /// Starts a new group. `row` is any of its rows.
    pub(super) fn begin(&mut self, shape: &RowShape<'_>, row: &[u8]) -> Result<(), FoldError> {
        if self.params.is_none() {
            self.params = Some(self.read_params(shape, row)?);
        }
        (self.value, self.length, self.rows, self.truncated_at) = (None, 0, 0, None);
        self.has_null_key = false;
        Ok(())
    }

    /// Adds row `number` of the group. Returns false if DISTINCT treats it as a duplicate of a string with
    /// different bytes.
    pub(super) fn add(
        &mut self,
        shape: &RowShape<'_>,
        row: FoldedRow<'_>,
        number: u64,
    ) -> Result<bool, FoldError> {
        let (Some(text), Some(params)) = (shape.cell(row.bytes, self.text_at)?, &self.params)
        else {
            return Ok(true);
        };
        if self.plan.is_distinct && !row.is_different {
            return Ok(text == self.last);
        }
        if self.plan.is_distinct {
            text.clone_into(&mut self.last);
        }
        let full_length = self.number(shape, row.bytes, self.plan.length)?;
        let was_truncated = full_length.is_none_or(|length| length > params.length_max as u64);
        self.has_null_key |= row.has_null_key;
        // A server truncates long strings before it sorts, and compares a NULL by whatever bytes are in its
        // place.
        if was_truncated && self.plan.is_sorted || self.has_null_key && self.value.is_some() {
            return Err(FoldError::Inexact(ReadError::InexactAggregate));
        }
        let value = self.value.get_or_insert_default();
        if self.truncated_at.is_some() || self.rows >= params.rows_max {
            return Ok(true);
        }
        let (start, room) = (value.len(), params.length_max - self.length);
        if self.rows > 0 {
            value.extend_from_slice(&params.separator);
        }
        value.extend_from_slice(text);
        self.rows += 1;
        let more = params.unit.length(&value[start..]);
        if more > room || was_truncated {
            value.truncate(start + params.unit.truncated_len(&value[start..], room));
            self.truncated_at = Some(number);
        }
        self.length += more.min(room);
        if self.length > params.known_max {
            Err(FoldError::Inexact(ReadError::InexactAggregate))
        } else {
            Ok(true)
        }
    }

    /// Returns the size of the value so far, in bytes.
    pub(super) fn buffered_bytes(&self) -> usize {
        self.value.as_ref().map_or(0, Vec::len)
    }

    /// Takes the value of the group; `None` for NULL.
    pub(super) fn finish(&mut self) -> Option<Vec<u8>> {
        self.value.take()
    }

    /// Counts the group's rows as a server does, and returns any truncation warning. A server concatenates
    /// sorted rows only if it `needs` the value.
    pub(super) fn count(&mut self, needs: bool) -> Option<Truncation> {
        if self.plan.is_sorted && !needs {
            return None;
        }
        self.rows_before += self.rows;
        self.truncated_at.map(|at| Truncation {
            order: if self.plan.is_sorted { u64::MAX } else { at },
            row: self.rows_before,
        })
    }
}
