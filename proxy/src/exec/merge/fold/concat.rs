//! GROUP_CONCAT of the texts that shards have made of each row. These come as UTF-8 or as bytes, but a server
//! counts their length in their own character set.

use super::row::{FoldError, FoldedRow};
use crate::exec::merge::value::{Reader, Value};
use errors::ReadError;
use router::plan::merge::{ColumnAt, FoldedText};
use wire::Malformed;
use wire::cells::{RowShape, is_bare};

/// How a character set counts the length of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Unit {
    Bytes,
    /// The same, and a cut leaves whole characters.
    Utf8,
    /// One byte for each character, which may take more on its way.
    Characters,
}

fn begins_character(byte: u8) -> bool {
    byte & 0xc0 != 0x80
}

impl Unit {
    /// `None` if that is not known, or the separator may be another in this character set.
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

    /// How many bytes of a text stay if it is cut to a length.
    fn kept(self, text: &[u8], length: usize) -> usize {
        let mut starts = (0..text.len()).filter(|at| begins_character(text[*at]));
        match self {
            _ if length >= self.length(text) => text.len(),
            Self::Bytes => length,
            Self::Utf8 => starts.rfind(|at| *at <= length).unwrap_or(0),
            Self::Characters => starts.nth(length).unwrap_or(text.len()),
        }
    }
}

/// What is the same in all rows.
struct Rules {
    unit: Unit,
    separator: Vec<u8>,
    length_max: usize,
    /// Beyond this length, only a server knows the value.
    known_max: usize,
    rows_max: u64,
}

/// A warning that a value was cut.
pub(super) struct Cut {
    /// Orders the warnings of one group.
    pub moment: u64,
    /// The row that it names.
    pub row: u64,
}

/// One GROUP_CONCAT.
pub(super) struct Joined {
    plan: FoldedText,
    /// The place of a row's text, and that of the first added column.
    text_at: usize,
    visible: usize,
    rules: Option<Rules>,
    /// The value so far; `None` while all rows were NULL.
    value: Option<Vec<u8>>,
    length: usize,
    /// For DISTINCT, the text that was joined last.
    last: Vec<u8>,
    /// Rows that were joined in this group, and in those before: warnings count them all.
    rows: u64,
    rows_before: u64,
    /// The row of the group at which it was cut.
    cut_at: Option<u64>,
    /// ORDER BY has met a NULL in this group.
    has_null_key: bool,
}

impl Joined {
    /// For the column `at`; added ones stand behind `visible`.
    pub(super) fn new(
        plan: &FoldedText,
        shape: &RowShape<'_>,
        (at, visible): (usize, usize),
    ) -> Option<Self> {
        let text_at = match plan.text {
            ColumnAt::Visible(n) => n,
            ColumnAt::Hidden(n) => visible + n,
        };
        let (shown, text) = (shape.columns.get(at)?, shape.columns.get(text_at)?);
        let is_alike = !is_bare(shown.kind) && shown.collation == text.collation;
        is_alike.then_some(Self {
            plan: *plan,
            text_at,
            visible,
            rules: None,
            value: None,
            length: 0,
            last: Vec::new(),
            rows: 0,
            rows_before: 0,
            cut_at: None,
            has_null_key: false,
        })
    }

    /// The number in an added column; `None` for NULL.
    fn number(&self, shape: &RowShape<'_>, row: &[u8], n: usize) -> Result<Option<u64>, Malformed> {
        let reader = Reader::of_value(shape, self.visible + n).ok_or(Malformed("a length"))?;
        Ok(match reader.value(shape, row)? {
            Value::Int(number) => u64::try_from(number).ok(),
            _ => None,
        })
    }

    fn read_rules(&self, shape: &RowShape<'_>, row: &[u8]) -> Result<Rules, FoldError> {
        let beyond = || FoldError::Beyond(ReadError::NotFolded);
        let text = |n| {
            shape
                .cell(row, self.visible + n)
                .map(Option::unwrap_or_default)
        };
        let number = |n| self.number(shape, row, n)?.ok_or_else(beyond);
        let length = |n| number(n).map(|n| usize::try_from(n).unwrap_or(usize::MAX));
        let separator = self.plan.separator.map_or(Ok(&b","[..]), text)?;
        Ok(Rules {
            unit: Unit::of(text(self.plan.charset)?, separator).ok_or_else(beyond)?,
            separator: separator.to_vec(),
            length_max: length(self.plan.length_max)?,
            known_max: length(self.plan.packet_max)?,
            rows_max: self.plan.limit.map_or(Ok(u64::MAX), number)?,
        })
    }

    /// Begins a group, of which `row` is one.
    pub(super) fn begin(&mut self, shape: &RowShape<'_>, row: &[u8]) -> Result<(), FoldError> {
        if self.rules.is_none() {
            self.rules = Some(self.read_rules(shape, row)?);
        }
        (self.value, self.length, self.rows, self.cut_at) = (None, 0, 0, None);
        self.has_null_key = false;
        Ok(())
    }

    /// Adds the row with this number in its group; false if DISTINCT takes it for a text that is written
    /// otherwise.
    pub(super) fn add(
        &mut self,
        shape: &RowShape<'_>,
        row: FoldedRow<'_>,
        number: u64,
    ) -> Result<bool, FoldError> {
        let (Some(text), Some(rules)) = (shape.cell(row.bytes, self.text_at)?, &self.rules) else {
            return Ok(true);
        };
        if self.plan.is_distinct && !row.is_different {
            return Ok(text == self.last);
        }
        if self.plan.is_distinct {
            text.clone_into(&mut self.last);
        }
        let whole = self.number(shape, row.bytes, self.plan.length)?;
        let was_cut = whole.is_none_or(|length| length > rules.length_max as u64);
        self.has_null_key |= row.has_null_key;
        // Before it sorts, a server cuts long texts, and compares a NULL by whatever is in its place.
        if was_cut && self.plan.is_sorted || self.has_null_key && self.value.is_some() {
            return Err(FoldError::Beyond(ReadError::NotFolded));
        }
        let value = self.value.get_or_insert_default();
        if self.cut_at.is_some() || self.rows >= rules.rows_max {
            return Ok(true);
        }
        let (start, room) = (value.len(), rules.length_max - self.length);
        if self.rows > 0 {
            value.extend_from_slice(&rules.separator);
        }
        value.extend_from_slice(text);
        self.rows += 1;
        let more = rules.unit.length(&value[start..]);
        if more > room || was_cut {
            value.truncate(start + rules.unit.kept(&value[start..], room));
            self.cut_at = Some(number);
        }
        self.length += more.min(room);
        match self.length > rules.known_max {
            true => Err(FoldError::Beyond(ReadError::NotFolded)),
            false => Ok(true),
        }
    }

    /// Bytes of the value so far.
    pub(super) fn held(&self) -> usize {
        self.value.as_ref().map_or(0, Vec::len)
    }

    /// The value of the group; `None` for NULL.
    pub(super) fn finish(&mut self) -> Option<Vec<u8>> {
        self.value.take()
    }

    /// Counts the rows of the group as a server does, which joins sorted ones only if it `needs` the value.
    pub(super) fn count(&mut self, needs: bool) -> Option<Cut> {
        if self.plan.is_sorted && !needs {
            return None;
        }
        self.rows_before += self.rows;
        self.cut_at.map(|at| Cut {
            moment: if self.plan.is_sorted { u64::MAX } else { at },
            row: self.rows_before,
        })
    }
}
