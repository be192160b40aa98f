//! Rows that servers change with others: a foreign key with ON DELETE or ON UPDATE does so, and the binary
//! log does not show it. So whoever follows the log looks at the rows that refer to one that has changed.
//! Those that SET NULL has changed refer to nothing any more: their copies still do, and name them.

use crate::follow::Changed;
use crate::key::PrimaryKey;
use crate::table::MovingTable;
use catalog::SameName;
use catalog::definition::{Action, ForeignKey};
use catalog::{Catalog, TableName};
use std::mem::discriminant;
use wire::Malformed;
use wire::binlog::{FieldValue, RowChange, Rows, TableMap};

/// Rows of another table that change with those of this one.
#[derive(Debug, Clone)]
pub(crate) struct Cascade {
    /// The other table's number in the job.
    pub table: usize,
    /// Its columns, by those of this one that they refer to.
    by: PrimaryKey,
    /// They may be set to NULL.
    sets_null: bool,
}

impl Cascade {
    /// True if the log has what others refer to.
    pub(crate) fn is_shown(&self, rows: &Rows<'_>) -> bool {
        rows.change == RowChange::Insert || rows.shows(&self.by.logged_columns())
    }

    /// The rows that refer to one that has changed; `None` for a value that cannot be read.
    pub(crate) fn changed(
        &self,
        map: &TableMap,
        rows: &Rows<'_>,
    ) -> Result<Option<Vec<Changed>>, Malformed> {
        if rows.change == RowChange::Insert {
            return Ok(Some(Vec::new()));
        }
        let (mut all, mut is_read) = (Vec::new(), true);
        rows.each(map, &self.by.logged_columns(), |values| {
            // Nothing refers to NULL.
            let is_null = values.contains(&FieldValue::Null);
            let condition = self.by.condition(values).filter(|_| !is_null);
            is_read &= is_null || condition.is_some();
            all.push(condition);
            Ok(())
        })?;
        // Before and after: most updates change nothing that is referred to.
        let of_row = if rows.change == RowChange::Update {
            2
        } else {
            1
        };
        let changed = all.chunks(of_row).filter(|r| r.len() < 2 || r[0] != r[1]);
        let conditions = changed.flatten().flatten();
        let named = conditions.map(|c| match self.sets_null {
            true => Changed::ByCopy(c.as_str().into()),
            false => Changed::Row(c.as_str().into()),
        });
        Ok(is_read.then(|| named.collect()))
    }
}

/// Notes at each table which rows of others change with its own, or says what is in the way.
pub(crate) fn note(catalog: &Catalog, tables: &mut [MovingTable]) -> Result<(), String> {
    for n in 0..tables.len() {
        let keys = tables[n].foreign_keys.clone();
        for key in keys.iter().filter(|k| k.changes_rows()) {
            let refused = |why: String| {
                let (name, key) = (&tables[n].name, &key.name);
                format!(
                    "the foreign key {key} of {name} lets the server change rows, {why}: make it RESTRICT, \
                     or drop it first"
                )
            };
            let actions = [key.on_delete, key.on_update];
            if actions.contains(&Action::SetDefault) {
                return Err(refused("to what no server says".to_string()));
            }
            let parent = tables.iter().position(|t| t.name == key.table && !t.stays);
            let parent = parent.filter(|p| are_alike(catalog, &tables[*p], &tables[n]));
            let Some(parent) = parent else {
                let why = format!("and {} does not move alike", key.table);
                return Err(refused(why));
            };
            if let Some(next) = goes_on(tables, &tables[n].name, key) {
                return Err(refused(format!("and with them {next} changes others")));
            }
            let its = catalog.tables.get(&key.table);
            let its = its.ok_or_else(|| format!("there is no table {}", key.table))?;
            let by = PrimaryKey::of_references(&its.definition, key).map_err(refused)?;
            tables[parent].cascades.push(Cascade {
                table: n,
                by,
                sets_null: actions.contains(&Action::SetNull),
            });
        }
    }
    Ok(())
}

/// True if rows that refer to each other are read from one shard, there and on the way back.
fn are_alike(catalog: &Catalog, a: &MovingTable, b: &MovingTable) -> bool {
    let now = |t: &MovingTable| Some(discriminant(&catalog.tables.get(&t.name)?.placement));
    now(a) == now(b) && discriminant(&a.to) == discriminant(&b.to)
}

/// A foreign key by which what `key` does to rows of a table changes rows that refer to these.
fn goes_on(tables: &[MovingTable], name: &TableName, key: &ForeignKey) -> Option<String> {
    let changes = |next: &ForeignKey| {
        let mut columns = next.referred.iter();
        let is_referred = columns.any(|r| key.columns.iter().any(|c| c.is_name(r)));
        let deletes = key.on_delete == Action::Cascade && next.on_delete != Action::Restrict;
        let sets = key.on_update != Action::Restrict || key.on_delete == Action::SetNull;
        deletes || sets && next.on_update != Action::Restrict && is_referred
    };
    let all = tables.iter().flat_map(|t| &t.foreign_keys);
    let mut next = all.filter(|k| k.table == *name && k.changes_rows());
    next.find(|k| changes(k)).map(|k| k.name.clone())
}
