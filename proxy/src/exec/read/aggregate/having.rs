//! HAVING conditions, which compare an aggregate with a number.

use crate::exec::read::row_layout::RowLayout;
use crate::exec::read::value::decimal::Decimal;
use crate::exec::read::value::{ColumnReader, Value};
use router::plan::select::merge::{Comparator, Having};
use std::cmp::Ordering;
use wire::double_text::DECIMALS_FLOATING;

/// MariaDB compares some floating-point columns as if they had 31 decimals.
const AMBIGUOUS_DISTANCE: f64 = 1e-31;

pub(super) struct Condition {
    pub reader: ColumnReader,
    operator: Comparator,
    number: Decimal,
    double: f64,
    /// A floating-point value with fixed decimals equals `double` within half a unit in the last place.
    tolerance: Option<f64>,
}

impl Condition {
    pub(super) fn new(plan: &Having<Vec<u8>>, layout: &RowLayout<'_>) -> Option<Self> {
        let reader = layout.number(plan.at)?;
        let digits = std::str::from_utf8(&plan.value).ok()?;
        let own = digits.split_once('.').map_or(0, |(_, behind)| behind.len());
        let decimals = own.max(layout.shape.columns[reader.at].decimals.into());
        let is_fixed = decimals < DECIMALS_FLOATING.into();
        Some(Self {
            reader: Some(reader).filter(|r| r.is_exact_number() || r.is_double())?,
            operator: plan.operator,
            number: Decimal::parse(&plan.value)?,
            double: digits.parse().ok()?,
            tolerance: is_fixed.then(|| 5.0 / 10u128.pow(decimals as u32 + 1) as f64),
        })
    }

    /// True if `value` satisfies the condition; NULL never does. `None` if servers disagree on the result.
    pub(super) fn holds(&self, value: &Value) -> Option<bool> {
        let order = match value {
            Value::Null => return Some(false),
            Value::Double(value) => self.compare(*value)?,
            exact => exact.decimal().ok()?.compare(&self.number),
        };
        Some(self.operator.contains(&order))
    }

    fn compare(&self, value: f64) -> Option<Ordering> {
        let distance = (value - self.double).abs();
        match self.tolerance {
            Some(tolerance) if distance < tolerance => Some(Ordering::Equal),
            None if distance > 0.0 && distance < AMBIGUOUS_DISTANCE => None,
            _ => value.partial_cmp(&self.double),
        }
    }
}
