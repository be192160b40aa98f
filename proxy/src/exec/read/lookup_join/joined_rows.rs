//! The rows of a lookup join, as references to the rows of its inputs.

use crate::exec::operator::NoResult;
use crate::exec::read::input::{INEXACT_VALUE, InputRows};
use crate::exec::read::value::{ColumnReader, Value, compare};
use router::plan::select::lookup_join::{InputColumn, InputRole, JoinSortKey, LookupKey};
use smallvec::SmallVec;

/// The values of the key columns of one row, as text.
pub(super) type Key = SmallVec<[Vec<u8>; 1]>;

/// For each input, the index of its row; `None` if it has none.
type Tuple = SmallVec<[Option<u32>; 4]>;

/// The join of the inputs read so far, in the order of the driver.
pub(super) struct JoinedRows {
    /// `None` for an input that was not read, because it had no keys and supplies no columns.
    inputs: Vec<Option<InputRows>>,
    tuples: Vec<Tuple>,
}

impl JoinedRows {
    pub(super) fn new(driver: InputRows) -> Self {
        let tuples = (0..driver.len() as u32)
            .map(|row| Tuple::from_elem(Some(row), 1))
            .collect();
        Self {
            inputs: vec![Some(driver)],
            tuples,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.tuples.len()
    }

    pub(super) fn input(&self, n: usize) -> Option<&InputRows> {
        self.inputs.get(n)?.as_ref()
    }

    fn value(&self, tuple: &Tuple, at: InputColumn) -> Result<Option<Vec<u8>>, NoResult> {
        match self.input(at.input).zip(tuple[at.input]) {
            Some((rows, row)) => rows.text(row as usize, at.column),
            None => Ok(None),
        }
    }

    /// Returns the key that each row looks up; `None` if a column is NULL, which matches nothing.
    pub(super) fn keys(&self, columns: &[LookupKey]) -> Result<Vec<Option<Key>>, NoResult> {
        let key = |tuple| {
            columns
                .iter()
                .map(|key| self.value(tuple, key.outer))
                .collect()
        };
        self.tuples.iter().map(key).collect()
    }

    /// Adds an input. `matches` has its matching rows for each joined row. Stops at `rows_max` rows.
    pub(super) fn join<'m>(
        &mut self,
        role: InputRole,
        rows: Option<InputRows>,
        matches: impl Iterator<Item = &'m [u32]>,
        rows_max: u64,
    ) {
        let joined = self
            .tuples
            .iter()
            .zip(matches)
            .flat_map(|(tuple, matches)| {
                let (partners, is_kept_alone) = match role {
                    InputRole::Driver | InputRole::Inner => (matches, false),
                    InputRole::Left => (matches, matches.is_empty()),
                    InputRole::Semi => (&[][..], !matches.is_empty()),
                    InputRole::Anti => (&[][..], matches.is_empty()),
                };
                let partners = partners
                    .iter()
                    .copied()
                    .map(Some)
                    .chain(is_kept_alone.then_some(None));
                partners.map(move |row| tuple.iter().copied().chain([row]).collect())
            });
        self.tuples = joined
            .take(usize::try_from(rows_max).unwrap_or(usize::MAX))
            .collect();
        self.inputs.push(rows);
    }

    /// Sorts the rows, with NULL first. Ties keep their order.
    pub(super) fn sort(&mut self, keys: &[JoinSortKey]) -> Result<(), NoResult> {
        if keys.is_empty() {
            return Ok(());
        }
        let mut order = Vec::new();
        let tuples = self.tuples.drain(..);
        let mut ranked = Vec::from_iter(tuples.map(|t| (Vec::with_capacity(keys.len()), t)));
        for key in keys {
            let rows = self.input(key.at.input).ok_or(INEXACT_VALUE)?;
            let shape = rows.shape();
            let mut reader = ColumnReader::of_value(&shape, key.at.column).ok_or(INEXACT_VALUE)?;
            reader.is_descending = key.is_descending;
            for (values, tuple) in &mut ranked {
                let row = tuple[key.at.input].map(|row| rows.row(row as usize));
                let value = row.map_or(Ok(Value::Null), |row| reader.value(&shape, row));
                values.push(value.map_err(|_| INEXACT_VALUE)?);
            }
            order.push(reader);
        }
        ranked.sort_by(|a, b| compare(&order, &a.0, &b.0));
        self.tuples = ranked.into_iter().map(|(_, tuple)| tuple).collect();
        Ok(())
    }

    /// Replaces `out` with the cells of each input in a joined row; they are empty for a missing row.
    pub(super) fn cells<'r>(
        &'r self,
        row: usize,
        out: &mut [Vec<Option<&'r [u8]>>],
    ) -> Result<(), wire::Malformed> {
        for ((rows, row), cells) in self.inputs.iter().zip(&self.tuples[row]).zip(out) {
            match rows.as_ref().zip(*row) {
                Some((rows, row)) => rows.cells(row as usize, cells)?,
                None => cells.clear(),
            }
        }
        Ok(())
    }
}
