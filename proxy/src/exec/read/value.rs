//! Decodes and compares the column values that the proxy sorts or aggregates.

pub(super) mod decimal;

use self::decimal::Decimal;
use router::analyze::comparison::Comparison;
use shard::commands::collation::Pad;
use sql::Flavor;
use std::cmp::Ordering;
use wire::Malformed;
use wire::cells::RowShape;
use wire::column::column_type as t;
use wire::double_text::DECIMALS_FLOATING;
use wire::resultset::RowFormat;

const UNSIGNED: u16 = 0x20;

/// A decoded, comparable value.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    Null,
    /// Integers, and temporal values as order-preserving microsecond counts.
    Int(i128),
    Double(f64),
    Decimal(Decimal),
    Bytes(Vec<u8>),
}

impl Value {
    /// Returns an integer or a DECIMAL as a decimal number.
    pub(super) fn decimal(&self) -> Result<Decimal, Malformed> {
        match self {
            Self::Decimal(number) => Ok(number.clone()),
            Self::Int(number) => Ok((*number).into()),
            _ => Err(Malformed("numeric value")),
        }
    }

    pub(super) fn unsigned(&self) -> Option<u64> {
        match self {
            Self::Int(number) => u64::try_from(*number).ok(),
            _ => None,
        }
    }
}

/// How the bytes of a cell are decoded.
#[derive(Debug, Clone)]
enum Decoding {
    Int,
    Double,
    Decimal,
    DateTime,
    Time,
    Bytes(Pad),
}

/// Decodes and compares the values of one column.
#[derive(Debug, Clone)]
pub(super) struct ColumnReader {
    /// The column's index in the row.
    pub at: usize,
    decoding: Decoding,
    kind: u8,
    flags: u16,
    format: RowFormat,
    /// The number of leading bytes of a string that are compared.
    bytes_max: usize,
    pub is_descending: bool,
}

impl ColumnReader {
    /// Creates a reader from a column definition. Returns `None` if its values cannot be compared.
    pub(super) fn new(
        shape: &RowShape<'_>,
        at: usize,
        by: &Comparison,
        pad: Option<Pad>,
    ) -> Option<Self> {
        let column = shape.columns.get(at)?;
        let decoding = match (by, column.kind) {
            (Comparison::Text(_), _) => Decoding::Bytes(pad?),
            (Comparison::Bytes, _) => Decoding::Bytes(Pad::None),
            (_, t::TINY | t::SHORT | t::LONG | t::LONGLONG | t::INT24 | t::YEAR) => Decoding::Int,
            // A column that contains only NULL.
            (_, t::NULL) => Decoding::Int,
            (_, t::NEWDECIMAL | t::DECIMAL) => Decoding::Decimal,
            // A server sorts these values by more digits than it returns.
            (Comparison::Computed, t::DOUBLE) if column.decimals < DECIMALS_FLOATING => {
                return None;
            }
            (_, t::DOUBLE) => Decoding::Double,
            (_, t::DATE | t::DATETIME) => Decoding::DateTime,
            (_, t::TIME) => Decoding::Time,
            _ => return None,
        };
        Some(Self {
            at,
            decoding,
            kind: column.kind,
            flags: column.flags,
            format: shape.format,
            bytes_max: usize::MAX,
            is_descending: false,
        })
    }

    /// Creates a reader for a numeric or temporal column.
    pub(super) fn of_value(shape: &RowShape<'_>, at: usize) -> Option<Self> {
        Self::new(shape, at, &Comparison::Value, None)
    }

    /// Limits comparisons to the prefix that the servers sorted by. MySQL sorts unpadded strings in full.
    pub(super) fn of_sorted(self, flavor: Flavor, sort_bytes: usize) -> Self {
        let is_truncated = match self.decoding {
            Decoding::Bytes(Pad::Spaces(_)) => true,
            Decoding::Bytes(Pad::None) => flavor.mariadb,
            _ => false,
        };
        let bytes_max = if is_truncated { sort_bytes } else { usize::MAX };
        Self { bytes_max, ..self }
    }

    /// True for a string that servers sorted by a prefix only, so that equal strings may not be adjacent.
    pub(super) fn is_truncated(&self, value: &Value) -> bool {
        matches!(value, Value::Bytes(bytes) if bytes.len() >= self.bytes_max)
    }

    /// Decodes the column's value in `row`.
    pub(super) fn value(&self, shape: &RowShape<'_>, row: &[u8]) -> Result<Value, Malformed> {
        match shape.cell(row, self.at)? {
            None => Ok(Value::Null),
            Some(cell) => self
                .read(cell)
                .ok_or(Malformed("value does not match its column type")),
        }
    }

    fn read(&self, cell: &[u8]) -> Option<Value> {
        let is_text = self.format == RowFormat::Text;
        Some(match &self.decoding {
            Decoding::Bytes(_) => Value::Bytes(cell[..cell.len().min(self.bytes_max)].to_vec()),
            Decoding::Decimal => Value::Decimal(Decimal::parse(cell)?),
            Decoding::Int if is_text => Value::Int(parse_int(cell)?),
            Decoding::Int => Value::Int(little_endian(cell, self.flags)?),
            Decoding::Double if is_text => {
                Value::Double(std::str::from_utf8(cell).ok()?.parse().ok()?)
            }
            Decoding::Double => Value::Double(f64::from_le_bytes(cell.try_into().ok()?)),
            Decoding::DateTime if is_text => Value::Int(datetime_of_text(cell)?),
            Decoding::DateTime => Value::Int(datetime_of_binary(cell)?),
            Decoding::Time if is_text => Value::Int(time_of_text(cell)?),
            Decoding::Time => Value::Int(time_of_binary(cell)?),
        })
    }

    /// Compares two values in the column's sort direction. NULL is the smallest value.
    pub(super) fn compare(&self, left: &Value, right: &Value) -> Ordering {
        let ascending = match (left, right) {
            (Value::Null, Value::Null) => Ordering::Equal,
            (Value::Null, _) => Ordering::Less,
            (_, Value::Null) => Ordering::Greater,
            (Value::Int(left), Value::Int(right)) => left.cmp(right),
            // Servers have no NaN, and -0 equals 0.
            (Value::Double(left), Value::Double(right)) => {
                left.partial_cmp(right).unwrap_or(Ordering::Equal)
            }
            (Value::Decimal(left), Value::Decimal(right)) => left.compare(right),
            (Value::Bytes(left), Value::Bytes(right)) => self.compare_bytes(left, right),
            _ => Ordering::Equal,
        };
        if self.is_descending {
            ascending.reverse()
        } else {
            ascending
        }
    }

    fn compare_bytes(&self, left: &[u8], right: &[u8]) -> Ordering {
        match &self.decoding {
            Decoding::Bytes(Pad::Spaces(space)) => compare_padded(left, right, space),
            _ => left.cmp(right),
        }
    }

    pub(super) fn is_double(&self) -> bool {
        matches!(self.decoding, Decoding::Double)
    }

    /// True for an integer or DECIMAL column.
    pub(super) fn is_exact_number(&self) -> bool {
        matches!(self.decoding, Decoding::Int | Decoding::Decimal) && self.kind != t::NULL
    }
}

/// Compares two rows by their sort keys.
pub(super) fn compare(readers: &[ColumnReader], a: &[Value], b: &[Value]) -> Ordering {
    let each = readers.iter().zip(a.iter().zip(b));
    let mut each = each.map(|(reader, (a, b))| reader.compare(a, b));
    each.find(|o| o.is_ne()).unwrap_or(Ordering::Equal)
}

/// Compares weight strings, padding the shorter one with the weight of a space.
fn compare_padded(left: &[u8], right: &[u8], space: &[u8]) -> Ordering {
    let common = left.len().min(right.len());
    let rest_against_spaces = |rest: &[u8]| {
        let spaces = space.iter().cycle();
        rest.iter()
            .zip(spaces)
            .map(|(x, y)| x.cmp(y))
            .find(|o| o.is_ne())
    };
    left[..common].cmp(&right[..common]).then_with(|| {
        let of_left = rest_against_spaces(&left[common..]);
        let of_right = rest_against_spaces(&right[common..]).map(Ordering::reverse);
        of_left.or(of_right).unwrap_or(Ordering::Equal)
    })
}

fn parse_int(text: &[u8]) -> Option<i128> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Decodes an integer of the binary protocol.
pub(super) fn little_endian(cell: &[u8], column_flags: u16) -> Option<i128> {
    let mut bytes = [0u8; 8];
    bytes.get_mut(..cell.len())?.copy_from_slice(cell);
    let unsigned = u64::from_le_bytes(bytes);
    if column_flags & UNSIGNED != 0 || cell.is_empty() {
        return Some(unsigned.into());
    }
    let shift = 64 - 8 * cell.len() as u32;
    Some(((unsigned << shift) as i64 >> shift).into())
}

/// Maps a date to an order-preserving microsecond count. It is not a duration: months have 32 days.
fn pack_date(year: i128, month: i128, day: i128) -> i128 {
    ((year * 13 + month) * 32 + day) * 86_400_000_000
}

fn datetime_of_text(cell: &[u8]) -> Option<i128> {
    let part = |from: usize, to: usize| parse_int(cell.get(from..to)?);
    let date = pack_date(part(0, 4)?, part(5, 7)?, part(8, 10)?);
    match cell.len() {
        10 => Some(date),
        _ => Some(date + parse_clock_time(cell.get(11..)?)?),
    }
}

/// Parses `HH:MM:SS[.f]` into microseconds. The hours are unbounded.
fn parse_clock_time(text: &[u8]) -> Option<i128> {
    let mut parts = text.split(|b| *b == b':');
    let hours = parts.next()?;
    let minutes = parts.next()?;
    let seconds = parts.next()?;
    let mut seconds = seconds.splitn(2, |b| *b == b'.');
    let whole_seconds = parse_int(seconds.next()?)?;
    let micros = match seconds.next() {
        None => 0,
        Some(f) => parse_int(f)? * 10i128.pow(6u32.checked_sub(f.len() as u32)?),
    };
    Some(((parse_int(hours)? * 60 + parse_int(minutes)?) * 60 + whole_seconds) * 1_000_000 + micros)
}

fn time_of_text(cell: &[u8]) -> Option<i128> {
    match cell {
        [b'-', rest @ ..] => parse_clock_time(rest).map(|c| -c),
        rest => parse_clock_time(rest),
    }
}

fn number(cell: &[u8], from: usize, to: usize) -> i128 {
    cell.get(from..to)
        .and_then(|b| little_endian(b, UNSIGNED))
        .unwrap_or(0)
}

fn datetime_of_binary(cell: &[u8]) -> Option<i128> {
    let (len, c) = cell.split_first()?;
    if usize::from(*len) != c.len() {
        return None;
    }
    let date = pack_date(number(c, 0, 2), number(c, 2, 3), number(c, 3, 4));
    let seconds = (number(c, 4, 5) * 60 + number(c, 5, 6)) * 60 + number(c, 6, 7);
    Some(date + seconds * 1_000_000 + number(c, 7, 11))
}

fn time_of_binary(cell: &[u8]) -> Option<i128> {
    let (len, c) = cell.split_first()?;
    if usize::from(*len) != c.len() {
        return None;
    }
    let hours = number(c, 1, 5) * 24 + number(c, 5, 6);
    let seconds = (hours * 60 + number(c, 6, 7)) * 60 + number(c, 7, 8);
    let micros = seconds * 1_000_000 + number(c, 8, 12);
    Some(if number(c, 0, 1) == 1 {
        -micros
    } else {
        micros
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weight_strings_are_padded_with_spaces() {
        let space = [0, 0x20];
        let weights = |text: &str| -> Vec<u8> { text.bytes().flat_map(|b| [0, b]).collect() };
        let cmp = |a: &str, b: &str| compare_padded(&weights(a), &weights(b), &space);
        assert_eq!(cmp("A", "A  "), Ordering::Equal);
        assert_eq!(cmp("A", "A\t"), Ordering::Greater);
        assert_eq!(cmp("A \t", "A"), Ordering::Less);
        assert_eq!(cmp("A", "AB"), Ordering::Less);
        assert_eq!(cmp("B", "AB"), Ordering::Greater);
        assert_eq!(cmp("", ""), Ordering::Equal);
    }

    #[test]
    fn decodes_numbers_and_times_in_both_protocols() {
        assert_eq!(parse_int(b"-0007"), Some(-7));
        assert_eq!(parse_int(b"1.5"), None);
        assert_eq!(little_endian(&[0xff], 0), Some(-1));
        assert_eq!(little_endian(&[0xff, 0], 0), Some(255));
        assert_eq!(little_endian(&[0xff; 8], UNSIGNED), Some(u64::MAX.into()));
        assert_eq!(time_of_text(b"-00:00:01.50"), Some(-1_500_000));
        assert_eq!(time_of_text(b"838:59:59"), Some(3_020_399_000_000));
        let binary = [12, 1, 0, 0, 0, 0, 0, 0, 1, 0x20, 0xa1, 7, 0];
        assert_eq!(time_of_binary(&binary), Some(-1_500_000));
        let text = datetime_of_text(b"2026-02-28 23:59:59.123456");
        let binary = [11, 0xea, 7, 2, 28, 23, 59, 59, 0x40, 0xe2, 1, 0];
        assert_eq!(datetime_of_binary(&binary), text);
        assert_eq!(datetime_of_binary(&[0]), datetime_of_text(b"0000-00-00"));
        assert!(datetime_of_text(b"2026-03-01") > text);
    }
}
