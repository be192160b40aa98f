//! Aggregate functions whose result follows from the shards' partial results.

use super::accumulator::{Accumulator, Computed, GroupRow};
use crate::exec::read::abort::Abort;
use crate::exec::read::row_layout::RowLayout;
use crate::exec::read::value::{ColumnReader, Value};
use errors::ReadError;
use router::plan::select::merge::{ColumnAt, Combine};
use wire::Malformed;
use wire::column::column_type as t;
use wire::resultset::RowFormat;

/// Maximum precision of a DECIMAL.
const DIGITS_MAX: usize = 65;
/// Maximum scale at which the proxy computes averages exactly as a server does.
const AVERAGE_SCALE_MAX: u8 = 30;

/// Creates the accumulator of a column. Returns `None` if its values cannot be combined exactly.
pub(super) fn accumulator(
    combine: &Combine,
    at: ColumnAt,
    layout: &RowLayout<'_>,
) -> Option<Box<dyn Accumulator>> {
    let column = layout.shape.columns.get(layout.index_of(at))?;
    let total = |at, is_distinct| {
        Some(Total {
            reader: layout.number(at).filter(ColumnReader::is_exact_number)?,
            operation: |a, b| a + b,
            is_distinct,
            value: Value::Null,
        })
    };
    let bits = |operation: fn(i128, i128) -> i128| {
        let total = total(at, false).filter(|_| column.kind == t::LONGLONG)?;
        Some(Total { operation, ..total })
    };
    Some(match *combine {
        Combine::Sum => Box::new(total(at, false)?),
        Combine::SumDistinct => Box::new(total(at, true)?),
        Combine::BitAnd => Box::new(bits(|a, b| a & b)?),
        Combine::BitOr => Box::new(bits(|a, b| a | b)?),
        Combine::BitXor => Box::new(bits(|a, b| a ^ b)?),
        Combine::Extreme(ref key) => Box::new(Extreme {
            key: layout.reader(key)?,
            at: layout.index_of(at),
            best: None,
            is_ambiguous: false,
        }),
        Combine::Average {
            sum,
            count,
            is_distinct,
        } if column.kind == t::NEWDECIMAL && column.decimals <= AVERAGE_SCALE_MAX => {
            Box::new(Average {
                sum: total(sum, is_distinct)?,
                count: total(count, is_distinct)?,
                scale: column.decimals.into(),
            })
        }
        _ => return None,
    })
}

/// COUNT, SUM, BIT_AND, BIT_OR or BIT_XOR.
struct Total {
    reader: ColumnReader,
    /// Combines two integers. Decimals are always added.
    operation: fn(i128, i128) -> i128,
    is_distinct: bool,
    value: Value,
}

impl Total {
    fn take(&mut self) -> Value {
        std::mem::replace(&mut self.value, Value::Null)
    }
}

impl Accumulator for Total {
    fn add(&mut self, row: &GroupRow<'_>) -> Result<(), Abort> {
        if self.is_distinct && row.is_duplicate {
            return Ok(());
        }
        self.value = match (self.take(), row.value(&self.reader)?) {
            (Value::Int(a), Value::Int(b)) => Value::Int((self.operation)(a, b)),
            (Value::Decimal(a), Value::Decimal(b)) => Value::Decimal(a.plus(&b)),
            (Value::Null, value) | (value, _) => value,
        };
        // Whether a server truncates such a sum depends on its plan.
        if matches!(&self.value, Value::Decimal(sum) if sum.precision() > DIGITS_MAX) {
            return Err(Abort::Inexact(ReadError::SumTooLong));
        }
        Ok(())
    }

    fn finish(&mut self, first: &GroupRow<'_>) -> Result<Option<Computed>, Abort> {
        let kind = first.shape.columns[self.reader.at].kind;
        let value = self.take();
        let cell = match value {
            Value::Null => return Ok(None),
            Value::Int(n) if first.shape.format == RowFormat::Binary && kind == t::LONGLONG => {
                let bits = i64::try_from(n).map(|n| n as u64).or(u64::try_from(n));
                let bits = bits.map_err(|_| Malformed("sum of counts is out of range"))?;
                bits.to_le_bytes().to_vec()
            }
            _ => value.decimal()?.text(),
        };
        Ok(Some(Computed { value, cell }))
    }
}

/// AVG of exact numbers.
struct Average {
    sum: Total,
    count: Total,
    scale: usize,
}

impl Accumulator for Average {
    fn add(&mut self, row: &GroupRow<'_>) -> Result<(), Abort> {
        self.sum.add(row)?;
        self.count.add(row)
    }

    fn finish(&mut self, _: &GroupRow<'_>) -> Result<Option<Computed>, Abort> {
        let count = self.count.take().unsigned().ok_or(Malformed("row count"));
        let average = match self.sum.take() {
            Value::Null => return Ok(None),
            sum => sum.decimal()?.average(count?, self.scale),
        };
        Ok(Some(Computed {
            cell: average.text(),
            value: Value::Decimal(average),
        }))
    }
}

/// MIN or MAX: the cell of the row that sorts first by `key`.
struct Extreme {
    key: ColumnReader,
    at: usize,
    best: Option<Computed>,
    /// Equal values had different bytes.
    is_ambiguous: bool,
}

impl Accumulator for Extreme {
    fn add(&mut self, row: &GroupRow<'_>) -> Result<(), Abort> {
        let value = row.value(&self.key)?;
        let Some(cell) = row.cell(self.at)?.filter(|_| value != Value::Null) else {
            return Ok(());
        };
        if let Some(best) = &self.best {
            let order = self.key.compare(&value, &best.value);
            self.is_ambiguous |= order.is_eq() && cell != best.cell;
            if order.is_ge() {
                return Ok(());
            }
        }
        let cell = cell.to_vec();
        self.best = Some(Computed { value, cell });
        Ok(())
    }

    fn finish(&mut self, _: &GroupRow<'_>) -> Result<Option<Computed>, Abort> {
        Ok(self.best.take())
    }

    fn is_ambiguous(&self) -> bool {
        self.is_ambiguous
    }
}
