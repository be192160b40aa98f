//! Combines the partial aggregates of a group's rows into one row.

use super::decimal::Decimal;
use super::value::{ColumnReader, Value, parse_int};
use router::plan::select::merge::Combine;
use std::cmp::Ordering;
use wire::Malformed;
use wire::cells::RowShape;
use wire::column::{ResultColumn, column_type as t};
use wire::read::put_lenenc_bytes;
use wire::resultset::RowFormat;

/// Maximum precision of a DECIMAL.
const DIGITS_MAX: usize = 65;
/// Maximum scale at which the proxy computes averages exactly as a server does.
const AVERAGE_SCALE_MAX: u8 = 30;

/// How the values of one column are combined.
#[derive(Debug, Clone)]
pub(super) enum Aggregation {
    First,
    Sum(ColumnReader),
    /// A sum that counts one row per value of the last key.
    SumDistinct(ColumnReader),
    /// MIN or MAX: the column to compare, and true for MAX.
    Extreme(ColumnReader, bool),
    Bits(ColumnReader, fn(u64, u64) -> u64),
    Average {
        sum: ColumnReader,
        count: ColumnReader,
        scale: usize,
        /// Count one row per value of the last key.
        is_distinct: bool,
    },
    /// A fold sets the value when the group is complete.
    Folded,
}

impl Aggregation {
    /// Chooses the aggregation from a column definition; `read` creates the reader for a column index.
    /// Returns `None` if the values cannot be combined exactly.
    pub(super) fn new(
        combine: &Combine,
        (at, column): (usize, &ResultColumn),
        visible: usize,
        read: impl Fn(usize) -> Option<ColumnReader>,
        extreme: Option<ColumnReader>,
    ) -> Option<Self> {
        let number = |at: usize| read(at).filter(ColumnReader::is_exact_number);
        let bits = |f: fn(u64, u64) -> u64| {
            let is_bigint = column.kind == t::LONGLONG;
            Some(Self::Bits(number(at).filter(|_| is_bigint)?, f))
        };
        match combine {
            Combine::First => Some(Self::First),
            Combine::Sum => number(at).map(Self::Sum),
            Combine::SumDistinct => number(at).map(Self::SumDistinct),
            Combine::Min(..) => extreme.map(|r| Self::Extreme(r, false)),
            Combine::Max(..) => extreme.map(|r| Self::Extreme(r, true)),
            Combine::BitAnd => bits(|a, b| a & b),
            Combine::BitOr => bits(|a, b| a | b),
            Combine::BitXor => bits(|a, b| a ^ b),
            Combine::Double(_) | Combine::Concat(_) => Some(Self::Folded),
            Combine::Average {
                sum,
                count,
                is_distinct,
            } => {
                let exact = column.kind == t::NEWDECIMAL && column.decimals <= AVERAGE_SCALE_MAX;
                exact.then_some(Self::Average {
                    sum: number(visible + sum)?,
                    count: number(visible + count)?,
                    scale: column.decimals.into(),
                    is_distinct: *is_distinct,
                })
            }
        }
    }
}

/// A group: its first row, and the aggregate state of the rows added to it.
#[derive(Debug, Default)]
pub(super) struct Group {
    /// The first row, as received.
    pub row: Vec<u8>,
    /// The values of the sort keys.
    pub keys: Vec<Value>,
    /// The aggregate state of each column, once there is a second row.
    changed: Option<Vec<State>>,
    /// The index, value and encoded cell of each folded column.
    folded: Vec<(usize, Value, Vec<u8>)>,
}

#[derive(Debug, Clone)]
enum State {
    /// The value of the first row.
    Unchanged,
    Number(Value),
    /// The value to compare, and the cell to output.
    Extreme(Value, Option<Vec<u8>>),
    Quotient(Value, u64),
}

impl Group {
    /// Creates a group from its first row.
    pub(super) fn of(row: &[u8], keys: Vec<Value>) -> Self {
        Self {
            row: row.to_vec(),
            keys,
            changed: None,
            folded: Vec::new(),
        }
    }

    /// Sets the value of a folded column.
    pub(super) fn set(&mut self, at: usize, value: Value, cell: Vec<u8>) {
        self.folded.push((at, value, cell));
    }

    /// Adds a row; `is_different` is true if its last key differs from the previous row's. Returns false if a
    /// group value, or an equal minimum or maximum, has different bytes in this row: which of them a server
    /// returns depends on its row order.
    pub(super) fn add(
        &mut self,
        columns: &[(usize, Aggregation)],
        shape: &RowShape<'_>,
        (row, is_different): (&[u8], bool),
    ) -> Result<bool, Malformed> {
        let mut is_alike = true;
        let mut states = match self.changed.take() {
            Some(states) => states,
            None => {
                let first = &self.row;
                let states = columns.iter();
                let states = states.map(|(n, c)| State::of(c, *n, shape, first));
                states.collect::<Result<_, _>>()?
            }
        };
        for ((n, column), state) in columns.iter().zip(&mut states) {
            let n = *n;
            match column {
                Aggregation::First => {
                    is_alike &= shape.cell(&self.row, n)? == shape.cell(row, n)?
                }
                Aggregation::Folded => {}
                Aggregation::SumDistinct(_)
                | Aggregation::Average {
                    is_distinct: true, ..
                } if !is_different => {}
                _ => is_alike &= state.add(State::of(column, n, shape, row)?, column)?,
            }
        }
        self.changed = Some(states);
        Ok(is_alike)
    }

    /// True if a sum exceeds the precision of a DECIMAL. Whether a server truncates it depends on its plan.
    pub(super) fn overflows(&self) -> bool {
        self.changed.iter().flatten().any(|state| match state {
            State::Number(Value::Decimal(sum)) | State::Quotient(Value::Decimal(sum), _) => {
                sum.precision() > DIGITS_MAX
            }
            _ => false,
        })
    }

    /// Appends the group's output row, which has the `visible` columns that the client selected.
    pub(super) fn put(
        &self,
        (columns, visible): (&[(usize, Aggregation)], usize),
        shape: &RowShape<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Malformed> {
        if self.changed.is_none() && self.folded.is_empty() {
            return shape.put_first(&self.row, visible, out);
        }
        let states = self.changed.iter().flatten();
        let states = states.chain(std::iter::repeat(&State::Unchanged));
        let mut cells: Vec<Option<Vec<u8>>> = Vec::with_capacity(visible);
        for (state, (n, column)) in states.zip(columns).take(visible) {
            let n = *n;
            cells.push(match state {
                State::Unchanged => match self.folded.iter().find(|f| f.0 == n) {
                    Some((_, _, cell)) => Some(cell.clone()),
                    None => shape.cell(&self.row, n)?.map(<[u8]>::to_vec),
                },
                State::Extreme(_, cell) => cell.clone(),
                State::Number(value) => number_cell(value, shape.format, &shape.columns[n])?,
                State::Quotient(value, count) => match (value, column) {
                    (Value::Null, _) => None,
                    (value, Aggregation::Average { scale, .. }) => {
                        Some(decimal(value)?.average(*count, *scale).text())
                    }
                    _ => None,
                },
            });
        }
        put_row(&cells, shape, out);
        Ok(())
    }

    /// Returns the current value of a column.
    pub(super) fn value(
        &self,
        reader: &ColumnReader,
        columns: &[(usize, Aggregation)],
        shape: &RowShape<'_>,
    ) -> Result<Value, Malformed> {
        if let Some((_, value, _)) = self.folded.iter().find(|f| f.0 == reader.at) {
            return Ok(value.clone());
        }
        let index = columns.iter().position(|(at, _)| *at == reader.at);
        let state = self.changed.as_ref().zip(index).and_then(|(c, p)| c.get(p));
        match (state, index.map(|p| &columns[p].1)) {
            (Some(State::Number(value)), _) => Ok(value.clone()),
            (Some(State::Quotient(Value::Null, _)), _) => Ok(Value::Null),
            (Some(State::Quotient(value, n)), Some(Aggregation::Average { scale, .. })) => {
                Ok(Value::Decimal(decimal(value)?.average(*n, *scale)))
            }
            (Some(State::Extreme(value, _)), _) => Ok(value.clone()),
            _ => reader.value(shape, &self.row),
        }
    }
}

impl State {
    /// Creates the state for a single row.
    fn of(
        column: &Aggregation,
        n: usize,
        shape: &RowShape<'_>,
        row: &[u8],
    ) -> Result<Self, Malformed> {
        Ok(match column {
            Aggregation::First | Aggregation::Folded => State::Unchanged,
            Aggregation::Sum(reader)
            | Aggregation::SumDistinct(reader)
            | Aggregation::Bits(reader, _) => State::Number(reader.value(shape, row)?),
            Aggregation::Extreme(reader, _) => {
                let cell = shape.cell(row, n)?.map(<[u8]>::to_vec);
                State::Extreme(reader.value(shape, row)?, cell)
            }
            Aggregation::Average { sum, count, .. } => {
                let rows = match count.value(shape, row)? {
                    Value::Int(n) => u64::try_from(n).map_err(|_| Malformed("row count"))?,
                    _ => 0,
                };
                State::Quotient(sum.value(shape, row)?, rows)
            }
        })
    }

    /// Merges `more` into this state. Returns false if a minimum or maximum is equal but has different bytes.
    fn add(&mut self, more: State, column: &Aggregation) -> Result<bool, Malformed> {
        match (self, more, column) {
            (
                State::Number(a),
                State::Number(b),
                Aggregation::Sum(_) | Aggregation::SumDistinct(_),
            ) => *a = plus(a, &b)?,
            (State::Number(a), State::Number(b), Aggregation::Bits(_, f)) => {
                let bits = |v: &Value| match v {
                    Value::Int(n) => u64::try_from(*n).map_err(|_| Malformed("bits")),
                    _ => Err(Malformed("bits")),
                };
                *a = Value::Int(f(bits(a)?, bits(&b)?).into());
            }
            (
                State::Extreme(a, cell),
                State::Extreme(b, other),
                Aggregation::Extreme(reader, largest),
            ) => {
                // Aggregates ignore NULL.
                let order = match (&*a, &b) {
                    (_, Value::Null) => return Ok(true),
                    (Value::Null, _) => Ordering::Greater,
                    (a, b) if *largest => reader.compare(b, a),
                    (a, b) => reader.compare(a, b),
                };
                match order {
                    Ordering::Equal => return Ok(*cell == other),
                    Ordering::Greater => (*a, *cell) = (b, other),
                    Ordering::Less => {}
                }
            }
            (State::Quotient(a, n), State::Quotient(b, more), _) => {
                *a = plus(a, &b)?;
                *n = n.saturating_add(more);
            }
            _ => {}
        }
        Ok(true)
    }
}

/// Adds two numbers, ignoring NULL.
fn plus(a: &Value, b: &Value) -> Result<Value, Malformed> {
    Ok(match (a, b) {
        (Value::Null, other) | (other, Value::Null) => other.clone(),
        (Value::Int(a), Value::Int(b)) => Value::Int(a + b),
        (a, b) => Value::Decimal(decimal(a)?.plus(&decimal(b)?)),
    })
}

fn decimal(value: &Value) -> Result<Decimal, Malformed> {
    match value {
        Value::Decimal(d) => Ok(d.clone()),
        Value::Int(n) => Decimal::parse(n.to_string().as_bytes()).ok_or(Malformed("numeric value")),
        _ => Err(Malformed("numeric value")),
    }
}

/// Encodes a number as a cell of `column`.
fn number_cell(
    value: &Value,
    format: RowFormat,
    column: &ResultColumn,
) -> Result<Option<Vec<u8>>, Malformed> {
    let text = match value {
        Value::Null => return Ok(None),
        value => decimal(value)?.text(),
    };
    let is_binary = format == RowFormat::Binary && column.kind == t::LONGLONG;
    if !is_binary {
        return Ok(Some(text));
    }
    let number = parse_int(&text).ok_or(Malformed("integer value"))?;
    let too_large = Malformed("sum of the shards' counts is out of range");
    let bytes = match i64::try_from(number) {
        Ok(n) => n.to_le_bytes(),
        Err(_) => u64::try_from(number).map_err(|_| too_large)?.to_le_bytes(),
    };
    Ok(Some(bytes.to_vec()))
}

/// Appends a row built from encoded cells, which come without length prefixes.
pub(super) fn put_row(cells: &[Option<Vec<u8>>], shape: &RowShape<'_>, out: &mut Vec<u8>) {
    if shape.format == RowFormat::Text {
        for cell in cells {
            match cell {
                None => out.push(0xfb),
                Some(bytes) => put_lenenc_bytes(out, bytes),
            }
        }
        return;
    }
    out.push(0);
    let at = out.len();
    out.resize(at + (cells.len() + 9) / 8, 0);
    for (n, (cell, column)) in cells.iter().zip(shape.columns).enumerate() {
        match cell {
            None => out[at + (n + 2) / 8] |= 1 << ((n + 2) % 8),
            // Numbers and dates need no added length prefix.
            Some(bytes) if wire::cells::is_unprefixed(column.kind) => out.extend_from_slice(bytes),
            Some(bytes) => put_lenenc_bytes(out, bytes),
        }
    }
}
