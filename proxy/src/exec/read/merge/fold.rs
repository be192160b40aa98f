//! Folds: aggregates that the proxy computes row by row, in the same order as a single server.

mod concat;
mod double;
pub(super) mod row;

use self::row::{FoldError, FoldedRow};
use super::group::Group;
use super::value::Value;
use crate::session::diagnostics::Diagnostics;
use errors::ReadError;
use router::bind::merge::MergeRoute;
use router::plan::select::merge::Combine;
use wire::cells::RowShape;

/// ER_CUT_VALUE_GROUP_CONCAT.
pub(super) const TRUNCATION_CODE: &str = "1260";
/// Maximum number of truncation warnings whose messages are stored, the same as in a session.
const TRUNCATIONS_MAX: usize = 64;
/// Maximum bytes that the proxy concatenates for all values of one group. Longer values are left to a server.
const CONCAT_BYTES_MAX: usize = 64 << 20;

/// The state of one aggregate in the current group.
enum Aggregate {
    Double(double::DoubleAggregate),
    Concat(concat::GroupConcat),
}

/// The GROUP_CONCAT truncation warnings of a statement.
#[derive(Default)]
pub(super) struct Truncations {
    pub count: u16,
    /// The row numbers of the first warnings.
    rows: Vec<u64>,
}

impl Truncations {
    pub(super) fn diagnostics(&self) -> Diagnostics {
        let mut out = Diagnostics::default();
        for row in &self.rows {
            out.warn(
                TRUNCATION_CODE,
                format!("Row {row} was cut by GROUP_CONCAT()"),
            );
        }
        out
    }
}

/// All folded aggregates of a statement.
#[derive(Default)]
pub(super) struct Folds {
    /// Each aggregate with its column index.
    all: Vec<(usize, Aggregate)>,
    /// The number of rows in the current group so far.
    rows: u64,
    pub truncations: Truncations,
    /// A server might return a different valid result, depending on its execution plan.
    pub is_unsure: bool,
}

impl Folds {
    /// Creates the aggregates for rows with `visible` client columns. Returns `None` if the columns do not
    /// match the plan.
    pub(super) fn of(route: &MergeRoute, shape: &RowShape<'_>, visible: usize) -> Option<Self> {
        let (Some(groups), Some(fold)) = (&route.groups, &route.fold) else {
            return Some(Self::default());
        };
        let added = groups.added.iter().map(|(n, c)| (visible + n, c));
        let mut all = Vec::new();
        for (at, combine) in groups.columns.iter().enumerate().chain(added) {
            let columns = (at, visible);
            let aggregate = match combine {
                Combine::Double(d) => Aggregate::Double(double::DoubleAggregate::new(
                    d,
                    shape,
                    columns,
                    fold.rounds(d),
                )?),
                Combine::Concat(t) => {
                    Aggregate::Concat(concat::GroupConcat::new(t, shape, columns)?)
                }
                _ => continue,
            };
            all.push((at, aggregate));
        }
        // A server that sorts twice rounds these values when it stores them in an internal temporary table.
        let is_fixed =
            |(_, a): &(_, _)| matches!(a, Aggregate::Double(d) if d.has_fixed_decimals());
        let sorts_twice = route.has_concat() && (groups.needs_resort || !fold.keeps_group_order);
        (!sorts_twice || !all.iter().any(is_fixed)).then_some(Self {
            all,
            ..Self::default()
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Starts a group with its first row.
    pub(super) fn begin(
        &mut self,
        shape: &RowShape<'_>,
        row: FoldedRow<'_>,
    ) -> Result<(), FoldError> {
        self.rows = 0;
        for (_, aggregate) in &mut self.all {
            match aggregate {
                Aggregate::Double(running) => running.begin(),
                Aggregate::Concat(concat) => concat.begin(shape, row.bytes)?,
            }
        }
        self.add(shape, row)
    }

    /// Adds a row to the current group.
    pub(super) fn add(
        &mut self,
        shape: &RowShape<'_>,
        row: FoldedRow<'_>,
    ) -> Result<(), FoldError> {
        self.rows += 1;
        let mut buffered_bytes = 0;
        for (_, aggregate) in &mut self.all {
            match aggregate {
                Aggregate::Double(running) => running.add(shape, row.bytes)?,
                Aggregate::Concat(concat) => {
                    self.is_unsure |= !concat.add(shape, row, self.rows)?;
                    buffered_bytes += concat.buffered_bytes();
                }
            }
        }
        if buffered_bytes > CONCAT_BYTES_MAX {
            Err(FoldError::Inexact(ReadError::InexactAggregate))
        } else {
            Ok(())
        }
    }

    /// Stores the aggregates' values in `group`. A NULL result leaves the first row's value in place.
    pub(super) fn finish(
        &mut self,
        shape: &RowShape<'_>,
        group: &mut Group,
    ) -> Result<(), FoldError> {
        for (at, aggregate) in &mut self.all {
            match aggregate {
                Aggregate::Double(running) => {
                    self.is_unsure |= running.is_negative_zero();
                    if let Some(number) = running.finish(shape, &group.row)? {
                        let cell = running.cell(number, shape.format);
                        group.set(*at, Value::Double(number), cell);
                    }
                }
                Aggregate::Concat(concat) => {
                    if let Some(text) = concat.finish() {
                        group.set(*at, Value::Null, text);
                    }
                }
            }
        }
        Ok(())
    }

    /// Records the warnings of the finished group and returns true if it has any. A server concatenates
    /// sorted strings only for groups whose value it `needs`.
    pub(super) fn warn(&mut self, needs: bool) -> bool {
        let mut truncations = Vec::new();
        for (_, aggregate) in &mut self.all {
            if let Aggregate::Concat(concat) = aggregate {
                truncations.extend(concat.count(needs));
            }
        }
        truncations.sort_by_key(|truncation| truncation.order);
        for truncation in &truncations {
            self.truncations.count = self.truncations.count.saturating_add(1);
            if self.truncations.rows.len() < TRUNCATIONS_MAX {
                self.truncations.rows.push(truncation.row);
            }
        }
        !truncations.is_empty()
    }
}
