//! Floating-point sums, averages and variances. The operations and their order match the server's, because
//! any other formula gives different last digits.

use super::row::FoldError;
use crate::exec::read::merge::value::{ColumnReader, Value};
use errors::ReadError;
use router::plan::select::merge::{FoldedDouble, Statistic};
use wire::cells::RowShape;
use wire::column::column_type as t;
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
    /// Creates the aggregate for column `at`. Helper columns start at `visible`.
    pub(super) fn new(
        plan: &FoldedDouble,
        shape: &RowShape<'_>,
        (at, visible): (usize, usize),
        is_stored: bool,
    ) -> Option<Self> {
        let added = |n: usize| ColumnReader::of_value(shape, visible + n);
        let whole = |c: &&wire::column::ResultColumn| c.decimals >= DECIMALS_FLOATING;
        shape.columns.get(visible + plan.value).filter(whole)?;
        let round = match plan.round {
            Some((digits, zero)) => Some((added(digits)?, added(zero)?)),
            None => None,
        };
        Some(Self {
            statistic: plan.statistic,
            value: added(plan.value).filter(ColumnReader::is_double)?,
            round,
            decimals: shape
                .columns
                .get(at)
                .filter(|c| c.kind == t::DOUBLE)?
                .decimals,
            is_stored,
            count: 0,
            sum: 0.0,
            mean: 0.0,
        })
    }

    pub(super) fn has_fixed_decimals(&self) -> bool {
        self.decimals < DECIMALS_FLOATING
    }

    pub(super) fn begin(&mut self) {
        self.count = 0;
    }

    pub(super) fn add(&mut self, shape: &RowShape<'_>, row: &[u8]) -> Result<(), FoldError> {
        let Value::Double(number) = self.value.value(shape, row)? else {
            return Ok(());
        };
        self.count += 1;
        match (self.statistic, self.count) {
            (Statistic::Variance { .. }, 1) => (self.mean, self.sum) = (number, 0.0),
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
    pub(super) fn is_negative_zero(&self) -> bool {
        self.count > 0 && self.sum == 0.0 && self.sum.is_sign_negative()
    }

    /// Returns the aggregate's value, or `None` for NULL. `row` is any row of the group.
    pub(super) fn finish(
        &self,
        shape: &RowShape<'_>,
        row: &[u8],
    ) -> Result<Option<f64>, FoldError> {
        let number = match (self.statistic, self.count) {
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
        let inexact = || FoldError::Inexact(ReadError::InexactAggregate);
        if !number.is_finite() {
            // Servers return 0, NULL, the largest double or an error, depending on their flavor and plan.
            return Err(inexact());
        }
        let Some((digits, zero)) = &self.round else {
            return Ok(Some(number));
        };
        match (digits.value(shape, row)?, zero.value(shape, row)?) {
            (Value::Int(digits @ 0..=ROUND_DIGITS_MAX), Value::Double(zero)) => {
                Ok(Some(rounded(number, digits as u32, zero)))
            }
            _ => Err(inexact()),
        }
    }

    /// Encodes a value for the wire.
    pub(super) fn cell(&self, number: f64, format: RowFormat) -> Vec<u8> {
        match format {
            RowFormat::Text => double_text::text(number, self.decimals).into_bytes(),
            RowFormat::Binary if self.is_stored && self.has_fixed_decimals() => {
                stored(number, self.decimals).to_le_bytes().to_vec()
            }
            RowFormat::Binary => number.to_le_bytes().to_vec(),
        }
    }
}

/// Returns `number` as a DOUBLE(m,d) column stores it. Unlike ROUND, that rounds the fraction separately.
fn stored(number: f64, decimals: u8) -> f64 {
    let (whole, scale) = (number.floor(), 10u128.pow(decimals.into()) as f64);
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
