//! Floating-point sums, averages and variances. The operations and their order match the server's, because
//! any other formula gives different last digits.

use super::accumulator::{Accumulator, Computed, GroupRow, INEXACT};
use crate::exec::read::abort::Abort;
use crate::exec::read::row_layout::RowLayout;
use crate::exec::read::value::{ColumnReader, Value};
use router::plan::select::merge::{FoldedDouble, Statistic};
use wire::column::{ResultColumn, column_type as t};
use wire::double_text::{self, DECIMALS_FLOATING};
use wire::resultset::RowFormat;

/// The largest exponent for which a power of ten is exact in a double.
const ROUND_DIGITS_MAX: i128 = 22;

/// The state of one floating-point aggregate.
pub(super) struct DoubleAggregate {
    statistic: Statistic,
    value: ColumnReader,
    /// Readers for the digits argument of ROUND, and for its result on a small negative number.
    round: Option<(ColumnReader, ColumnReader)>,
    decimals: u8,
    /// The client receives the value as a column with these decimals would store it.
    is_stored: bool,
    count: u64,
    /// The sum; for a variance, the sum of squared distances from `mean` (Welford's method).
    sum: f64,
    mean: f64,
}

impl DoubleAggregate {
    pub(super) fn new(
        plan: &FoldedDouble,
        column: &ResultColumn,
        layout: &RowLayout<'_>,
        is_stored: bool,
    ) -> Option<Self> {
        let value = layout.number(plan.value).filter(ColumnReader::is_double)?;
        let has_all_digits = layout.shape.columns[value.at].decimals >= DECIMALS_FLOATING;
        let round = match plan.round {
            Some((digits, zero)) => Some((layout.number(digits)?, layout.number(zero)?)),
            None => None,
        };
        (has_all_digits && column.kind == t::DOUBLE).then_some(Self {
            statistic: plan.statistic,
            value,
            round,
            decimals: column.decimals,
            is_stored,
            count: 0,
            sum: 0.0,
            mean: 0.0,
        })
    }
}

impl Accumulator for DoubleAggregate {
    fn add(&mut self, row: &GroupRow<'_>) -> Result<(), Abort> {
        let Value::Double(number) = row.value(&self.value)? else {
            return Ok(());
        };
        self.count += 1;
        match (self.statistic, self.count) {
            (Statistic::Variance { .. }, 1) => {
                self.mean = number;
                self.sum = 0.0;
            }
            (Statistic::Variance { .. }, count) => {
                let distance = number - self.mean;
                self.mean += distance / count as f64;
                self.sum += distance * (number - self.mean);
            }
            (_, 1) => self.sum = number,
            _ => self.sum += number,
        }
        Ok(())
    }

    /// True if all values were -0. Their sum keeps its sign only if a server stores it in a temporary table.
    fn is_ambiguous(&self) -> bool {
        self.count > 0 && self.sum == 0.0 && self.sum.is_sign_negative()
    }

    fn finish(&mut self, first: &GroupRow<'_>) -> Result<Option<Computed>, Abort> {
        let mut number = match (self.statistic, std::mem::take(&mut self.count)) {
            (_, 0) => return Ok(None),
            (Statistic::Sum, _) => self.sum + 0.0,
            (Statistic::Average, count) => (self.sum + 0.0) / count as f64,
            (Statistic::Variance { is_of_sample, .. }, 1) if is_of_sample => return Ok(None),
            (
                Statistic::Variance {
                    is_of_sample,
                    is_deviation,
                },
                count,
            ) => {
                let variance = self.sum / (count - u64::from(is_of_sample)) as f64;
                if is_deviation {
                    variance.sqrt()
                } else {
                    variance
                }
            }
        };
        if !number.is_finite() {
            // Servers return 0, NULL, the largest double or an error, depending on their flavor and plan.
            return Err(INEXACT);
        }
        if let Some((digits, zero)) = &self.round {
            number = match (first.value(digits)?, first.value(zero)?) {
                (Value::Int(digits @ 0..=ROUND_DIGITS_MAX), Value::Double(zero)) => {
                    rounded(number, digits as u32, zero)
                }
                _ => return Err(INEXACT),
            };
        }
        let cell = match first.shape.format {
            RowFormat::Text => double_text::text(number, self.decimals).into_bytes(),
            RowFormat::Binary if self.is_stored && self.decimals < DECIMALS_FLOATING => {
                stored(number, self.decimals).to_le_bytes().to_vec()
            }
            RowFormat::Binary => number.to_le_bytes().to_vec(),
        };
        let value = Value::Double(number);
        Ok(Some(Computed { value, cell }))
    }
}

/// Returns `number` as a DOUBLE(m,d) column stores it. Unlike ROUND, that rounds the fraction separately.
fn stored(number: f64, decimals: u8) -> f64 {
    let whole = number.floor();
    let scale = 10u128.pow(decimals.into()) as f64;
    whole + ((number - whole) * scale).round_ties_even() / scale
}

/// Computes ROUND. `zero` is the result for a negative number that rounds to zero.
fn rounded(number: f64, digits: u32, zero: f64) -> f64 {
    let scale = 10u128.pow(digits) as f64;
    let rounded = (number * scale).round_ties_even() / scale;
    if rounded.is_infinite() {
        return number;
    }
    if rounded == 0.0 && rounded.is_sign_negative() {
        zero
    } else {
        rounded
    }
}
