//! Tracks rows changed by `ON DELETE` and `ON UPDATE` actions of foreign keys, which the binlog does not
//! record. When a parent row changes, catch-up copies the rows that reference it again. Rows changed by
//! `SET NULL` no longer reference the parent, so they are found through the shadow table, where they do.

use crate::model::primary_key::{ChangedRows, PrimaryKey};
use wire::Malformed;
use wire::binlog::{FieldValue, RowChange, Rows, TableMap};

/// A foreign key through which changes to this table cascade to a child table.
#[derive(Debug, Clone)]
pub(crate) struct Cascade {
    /// Index of the child table in the job.
    pub table: usize,
    /// The child's columns, with the positions and types of the parent columns that they reference.
    pub references: PrimaryKey,
    /// True if the action can set the child's columns to NULL.
    pub sets_null: bool,
}

impl Cascade {
    /// True if the row event includes the referenced columns.
    pub(crate) fn is_logged(&self, rows: &Rows<'_>) -> bool {
        rows.change == RowChange::Insert || rows.covers_columns(&self.references.logged_columns())
    }

    /// Returns conditions for the child rows that reference a changed row; `None` if a value cannot be
    /// decoded.
    pub(crate) fn affected_rows(
        &self,
        map: &TableMap,
        rows: &Rows<'_>,
    ) -> Result<Option<Vec<ChangedRows>>, Malformed> {
        if rows.change == RowChange::Insert {
            return Ok(Some(Vec::new()));
        }
        let mut all = Vec::new();
        let mut is_read = true;
        rows.each(map, &self.references.logged_columns(), |values| {
            // No row references NULL.
            let is_null = values.contains(&FieldValue::Null);
            let condition = self.references.condition(values).filter(|_| !is_null);
            is_read &= is_null || condition.is_some();
            all.push(condition);
            Ok(())
        })?;
        // Compare the before and after images: most updates change no referenced column.
        let of_row = if rows.change == RowChange::Update {
            2
        } else {
            1
        };
        let changed = all.chunks(of_row).filter(|r| r.len() < 2 || r[0] != r[1]);
        let conditions = changed.flatten().flatten();
        let named = conditions.map(|c| {
            if self.sets_null {
                ChangedRows::ByShadow(c.as_str().into())
            } else {
                ChangedRows::Row(c.as_str().into())
            }
        });
        Ok(is_read.then(|| named.collect()))
    }
}
