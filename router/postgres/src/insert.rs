//! `INSERT ... VALUES` with constants, whose rows are converted without a server.

use crate::argument::{Argument, Invocation};
use crate::column::{DefaultValue, Kind, PgColumn};
use crate::conversion::{store, store_now};
use crate::syntax::{Cell, InsertTree, SimpleRows, simple_rows};
use crate::{Obstacle, PgRow, PgTable};
use std::rc::Rc;

/// The target of an INSERT. IGNORE, REPLACE and upserts are first tried as plain inserts.
#[derive(Debug, Clone)]
pub struct PgInsert {
    /// The table.
    pub table: Rc<PgTable>,
    /// For each column of the table, its position in the statement's rows.
    positions: Vec<Option<usize>>,
}

/// Returns a cell as stored text. The AUTO_INCREMENT column is NULL if its value is to be generated.
fn stored(execution: &Invocation<'_>, column: &PgColumn, cell: Cell) -> Option<Option<String>> {
    let settings = execution.settings;
    let argument = match (cell, &column.default) {
        (Cell::Value(value), _) => execution.argument(value),
        (Cell::Bool(value), _) => Argument::Integer(value.into()),
        (Cell::Now(precision), _) => return store_now(execution, column, precision).map(Some),
        (Cell::Default, _) if column.is_auto_increment => Argument::Null,
        (Cell::Null, _) | (Cell::Default, DefaultValue::Null) => Argument::Null,
        // The definition shows a TIMESTAMP in UTC.
        (Cell::Default, DefaultValue::Literal(text)) => {
            return store(column, &Argument::Text(text.into()), Some(0)).map(Some);
        }
        (Cell::Default, DefaultValue::Now) => match column.kind {
            Kind::DateTime { fraction } | Kind::Timestamp { fraction } => {
                return store_now(execution, column, fraction).map(Some);
            }
            _ => return None,
        },
        (Cell::Default, DefaultValue::Unknown) => return None,
    };
    let value = match argument {
        Argument::Null => None,
        argument => Some(store(column, &argument, settings.utc_offset_s)?),
    };
    if column.is_auto_increment {
        let value = value.filter(|id| id != "0" || settings.zero_is_value);
        return (value.is_some() || !settings.has_id_steps).then_some(value);
    }
    (value.is_some() || column.is_nullable).then_some(value)
}

impl PgInsert {
    pub(crate) fn of(
        execution: &Invocation<'_>,
        insert: &InsertTree,
        table: Rc<PgTable>,
    ) -> Result<Self, Obstacle> {
        if !insert.is_plain || simple_rows(execution).is_none() {
            return Err("an INSERT of anything but constants".into());
        }
        if table.has_checks {
            return Err("a CHECK constraint".into());
        }
        let listed: Vec<Option<usize>> = match &insert.columns {
            Some(names) if !names.is_empty() => {
                names.iter().map(|name| table.position(name)).collect()
            }
            _ => (0..table.columns.len())
                .filter(|n| !table.columns[*n].is_invisible)
                .map(Some)
                .collect(),
        };
        let positions =
            (0..table.columns.len()).map(|n| listed.iter().position(|at| *at == Some(n)));
        Ok(Self {
            positions: positions.collect(),
            table,
        })
    }

    /// Converts the rows of an execution. Ids that are to be generated are NULL.
    ///
    /// # Errors
    /// A server would convert or refuse a value, or the statement mixes explicit and generated ids.
    pub fn rows(
        &self,
        execution: &Invocation<'_>,
        values: &SimpleRows,
    ) -> Result<Vec<PgRow>, Obstacle> {
        let width = self.positions.iter().flatten().count();
        let mut rows: Vec<PgRow> = Vec::with_capacity(values.rows.len());
        for cells in &values.rows {
            if cells.len() != width {
                return Err("this number of values".into());
            }
            let convert = |(column, position): (&PgColumn, &Option<usize>)| {
                let cell = position.map_or(Cell::Default, |at| cells[at]);
                stored(execution, column, cell)
                    .ok_or_else(|| Obstacle(format!("the conversion for column {}", column.name)))
            };
            rows.push(
                self.table
                    .columns
                    .iter()
                    .zip(&self.positions)
                    .map(convert)
                    .collect::<Result<_, _>>()?,
            );
        }
        let is_mixed = |id: usize| {
            rows.iter()
                .any(|row| row[id].is_some() != rows[0][id].is_some())
        };
        if self.table.auto_increment().is_some_and(is_mixed) {
            return Err("a mix of explicit and generated ids".into());
        }
        Ok(rows)
    }
}
