//! Aggregates that are computed here from each row of a group in turn, as one server computes them.

mod concat;
mod double;
pub(super) mod row;

use self::row::{FoldError, FoldedRow};
use super::group::Group;
use super::value::Value;
use crate::session::diagnostics::Diagnostics;
use errors::ReadError;
use router::plan::merge::{Combine, MergeRoute};
use wire::cells::RowShape;

/// ER_CUT_VALUE_GROUP_CONCAT.
pub(super) const CUT_CODE: &str = "1260";
/// Warnings of cuts whose texts are kept: as many as a session keeps.
const CUTS_MAX: usize = 64;
/// Bytes that the proxy joins for all values of one group; longer ones are joined by a server.
const JOINED_BYTES_MAX: usize = 64 << 20;

/// One aggregate, in the group that is under way.
enum Aggregate {
    Double(double::Running),
    Concat(concat::Joined),
}

/// The warnings that texts were cut.
#[derive(Default)]
pub(super) struct Cuts {
    pub count: u16,
    /// The rows that the first ones name.
    rows: Vec<u64>,
}

impl Cuts {
    pub(super) fn diagnostics(&self) -> Diagnostics {
        let mut out = Diagnostics::default();
        for row in &self.rows {
            out.warn(CUT_CODE, format!("Row {row} was cut by GROUP_CONCAT()"));
        }
        out
    }
}

/// All of a statement.
#[derive(Default)]
pub(super) struct Folds {
    /// Each with the place of its column.
    all: Vec<(usize, Aggregate)>,
    /// Rows of the group so far.
    rows: u64,
    pub cuts: Cuts,
    /// A server's answer may be another valid one, depending on its plan.
    pub is_unsure: bool,
}

impl Folds {
    /// For rows with `visible` columns of the client; `None` if these are not what the plan expects.
    pub(super) fn of(route: &MergeRoute, shape: &RowShape<'_>, visible: usize) -> Option<Self> {
        let (Some(groups), Some(fold)) = (&route.groups, &route.fold) else {
            return Some(Self::default());
        };
        let added = groups.added.iter().map(|(n, c)| (visible + n, c));
        let mut all = Vec::new();
        for (at, combine) in groups.columns.iter().enumerate().chain(added) {
            let columns = (at, visible);
            let aggregate = match combine {
                Combine::Double(d) => {
                    Aggregate::Double(double::Running::new(d, shape, columns, fold.rounds(d))?)
                }
                Combine::Concat(t) => Aggregate::Concat(concat::Joined::new(t, shape, columns)?),
                _ => continue,
            };
            all.push((at, aggregate));
        }
        // A server that sorts twice rounds these on their way through a temporary table.
        let is_fixed =
            |(_, a): &(_, _)| matches!(a, Aggregate::Double(d) if d.has_fixed_decimals());
        let sorts_twice = route.has_concat() && (groups.is_sorted_again || !fold.keeps_group_order);
        (!sorts_twice || !all.iter().any(is_fixed)).then_some(Self {
            all,
            ..Self::default()
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Begins a group with its first row.
    pub(super) fn begin(
        &mut self,
        shape: &RowShape<'_>,
        row: FoldedRow<'_>,
    ) -> Result<(), FoldError> {
        self.rows = 0;
        for (_, aggregate) in &mut self.all {
            match aggregate {
                Aggregate::Double(running) => running.begin(),
                Aggregate::Concat(joined) => joined.begin(shape, row.bytes)?,
            }
        }
        self.add(shape, row)
    }

    /// Adds the next one.
    pub(super) fn add(
        &mut self,
        shape: &RowShape<'_>,
        row: FoldedRow<'_>,
    ) -> Result<(), FoldError> {
        self.rows += 1;
        let mut held = 0;
        for (_, aggregate) in &mut self.all {
            match aggregate {
                Aggregate::Double(running) => running.add(shape, row.bytes)?,
                Aggregate::Concat(joined) => {
                    self.is_unsure |= !joined.add(shape, row, self.rows)?;
                    held += joined.held();
                }
            }
        }
        match held > JOINED_BYTES_MAX {
            true => Err(FoldError::Beyond(ReadError::NotFolded)),
            false => Ok(()),
        }
    }

    /// Gives the group its values. One that is NULL stays as the first row has it.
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
                Aggregate::Concat(joined) => {
                    if let Some(text) = joined.finish() {
                        group.set(*at, Value::Null, text);
                    }
                }
            }
        }
        Ok(())
    }

    /// Notes the warnings of the group that was finished; true if it has any. A server joins sorted texts
    /// only of groups whose values it `needs`.
    pub(super) fn warn(&mut self, needs: bool) -> bool {
        let mut cuts = Vec::new();
        for (_, aggregate) in &mut self.all {
            if let Aggregate::Concat(joined) = aggregate {
                cuts.extend(joined.count(needs));
            }
        }
        cuts.sort_by_key(|cut| cut.moment);
        for cut in &cuts {
            self.cuts.count = self.cuts.count.saturating_add(1);
            if self.cuts.rows.len() < CUTS_MAX {
                self.cuts.rows.push(cut.row);
            }
        }
        !cuts.is_empty()
    }
}
