//! The undo table of a table, and whether there can be one.

use super::all_clear::AllClear;
use super::assigned::Assigned;
use super::guard::GuardedKey;
use super::obstacle::NotUndoable;
use super::unchecked::KeyEnds;
use super::{column, generated, name, skipped};
use catalog::TableName;
use catalog::definition::{Column, TableDefinition};
use sql::ident::{quote_qualified, quote_string};

/// Columns of an undo table besides those of its table.
const OWN: [&str; 4] = ["undo_gid", "undo_seq", "undo_op", "undo_relative"];

/// What a table's own definition does not say.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Surroundings {
    /// As the server names it.
    pub engine: String,
    /// WITH SYSTEM VERSIONING.
    pub is_versioned: bool,
    /// It has a period of application time.
    pub has_period: bool,
    /// Columns that are in any index.
    pub indexed: Vec<String>,
    /// Foreign keys that refer to it, also those that change no rows.
    pub referring: Vec<Cascade>,
}

/// How a foreign key changes the rows that refer to one, which no trigger sees.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cascade {
    /// Its name.
    pub key: String,
    /// It does so when the row is deleted.
    pub on_delete: bool,
    /// It does so when one of these columns changes.
    pub on_update: Vec<String>,
    /// The table that refers, as statements write it.
    pub child: String,
    /// Its columns, and those that they refer to.
    pub columns: Vec<(String, String)>,
}

/// A table whose changes can be undone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UndoTable {
    pub(super) table: TableName,
    /// What is kept of a row: all that the server does not compute, and the primary key.
    pub(super) columns: Vec<Column>,
    /// Places in `columns`.
    pub(super) key: Vec<usize>,
    /// Places of columns that are in a unique key: an order of changes may matter.
    pub(super) unique: Vec<usize>,
    /// Places of columns whose change UPDATE IGNORE may skip.
    pub(super) refusable: Vec<usize>,
    /// Its foreign keys, and those that refer to it.
    pub(super) parents: Vec<KeyEnds>,
    pub(super) children: Vec<KeyEnds>,
    /// Keys whose values get marks; the primary key is the first.
    pub(super) guarded: Vec<GuardedKey>,
    /// What its triggers must refuse, as it could not be undone.
    pub(super) cascades: Vec<Cascade>,
    /// What the table's own triggers assign.
    pub(super) assigned: Vec<Assigned>,
    /// By which its triggers leave the guard out; known only where they are made.
    pub(super) all_clear: Option<AllClear>,
}

impl UndoTable {
    /// The undo table of a table, or why it cannot have one.
    pub fn of(
        table: &TableName,
        definition: &TableDefinition,
        around: &Surroundings,
    ) -> Result<UndoTable, NotUndoable> {
        if !around.engine.eq_ignore_ascii_case("InnoDB") {
            return Err(NotUndoable::NotTransactional(around.engine.clone()));
        }
        if around.is_versioned {
            return Err(NotUndoable::Versioned);
        }
        if around.has_period {
            return Err(NotUndoable::Period);
        }
        if let Some(column) = generated::of_session(definition, &around.indexed) {
            return Err(NotUndoable::Generated(column.name.clone()));
        }
        if let Some(name) = OWN.iter().find(|n| definition.column(n).is_some()) {
            return Err(NotUndoable::Column(name));
        }
        let primary = definition.unique_keys.iter().find(|k| k.name == "PRIMARY");
        let primary = primary
            .filter(|k| k.partial.is_empty())
            .ok_or(NotUndoable::NoPrimaryKey)?;
        let kept = |c: &&Column| c.generated.is_none() || primary.has(&c.name);
        let columns: Vec<Column> = definition.columns.iter().filter(kept).cloned().collect();
        let assigned = Assigned::of(&definition.triggers, &columns)?;
        let place = |name: &String| {
            let mut columns = columns.iter();
            columns.position(|c| c.name.eq_ignore_ascii_case(name))
        };
        let key = primary.columns.iter().filter_map(place).collect();
        let in_unique = |c: &Column| {
            let mut keys = definition.unique_keys.iter();
            // A part of a column, or an expression, may be of any.
            keys.any(|k| k.has(&c.name) || !k.partial.is_empty())
        };
        let unique = (0..columns.len()).filter(|i| in_unique(&columns[*i]));
        let parents = definition.foreign_keys.iter();
        let children = around.referring.iter().map(|c| KeyEnds {
            name: c.key.clone(),
            child: c.child.clone(),
            parent: quote_qualified(&table.database, &table.table),
            columns: c.columns.clone(),
        });
        let cascades = |c: &&Cascade| c.on_delete || !c.on_update.is_empty();
        Ok(UndoTable {
            table: table.clone(),
            key,
            unique: unique.collect(),
            refusable: skipped::refusable(definition, &columns, &around.indexed),
            parents: parents.map(|key| KeyEnds::of(table, key)).collect(),
            children: children.collect(),
            guarded: GuardedKey::all(definition, primary),
            columns,
            cascades: around.referring.iter().filter(cascades).cloned().collect(),
            assigned,
            all_clear: None,
        })
    }

    /// The table that is undone.
    pub fn table(&self) -> &TableName {
        &self.table
    }

    /// Its undo table, as statements write it.
    pub fn name(&self) -> String {
        name::undo_table(&self.table)
    }

    /// A number of the definition that images have.
    fn shape(&self) -> String {
        let columns = self.columns.iter().map(column::kept);
        let key = self.key.iter().map(|i| format!(", {i}"));
        let assigned = self.assigned.iter().map(Assigned::shape);
        let definition: String = columns.chain(key).chain(assigned).collect();
        format!("{:016x}", name::number(definition.bytes()))
    }

    /// What is noted at the undo table: a number of the definition that it was made for, one of what its
    /// triggers refuse, and whose it is. The length of the first name divides the two.
    pub(super) fn comment(&self) -> String {
        let refused = name::number(format!("{:?}", self.cascades).bytes());
        let (length, table) = (self.table.database.len(), &self.table);
        format!("{} {refused:016x} {length} {table}", self.shape())
    }

    /// True if an undo table with this comment has images of the table as it is.
    pub(super) fn has_shape(&self, comment: &str) -> bool {
        comment.split(' ').next() == Some(&self.shape())
    }

    /// Whose undo table it is, as it is noted there.
    pub(super) fn noted(comment: &str) -> Option<TableName> {
        let mut parts = comment.splitn(4, ' ').skip(2);
        let (length, names) = (parts.next()?, parts.next()?);
        let (database, table) = names.split_at_checked(length.parse().ok()?)?;
        Some(TableName::new(database, table.strip_prefix('.')?))
    }

    /// Makes it, unless it is there.
    pub fn create(&self) -> String {
        let columns: Vec<String> = self.columns.iter().map(column::kept).collect();
        format!(
            "CREATE TABLE IF NOT EXISTS {} (undo_gid BINARY(16) NOT NULL, undo_seq BIGINT UNSIGNED NOT NULL, \
             undo_op ENUM('insert','delete','before','after') NOT NULL, undo_relative BOOL NOT NULL, {}, \
             PRIMARY KEY (undo_gid, undo_seq, undo_op)) ENGINE=InnoDB COMMENT={}",
            self.name(),
            columns.join(", "),
            quote_string(&self.comment(), false)
        )
    }
}

/// The number of a transaction as statements write it.
pub(super) fn literal(gid: &[u8; 16]) -> String {
    let digits: String = gid.iter().map(|b| format!("{b:02x}")).collect();
    format!("x'{digits}'")
}

/// Forgets what an undo table has of transactions that have ended.
pub(super) fn forget(undo_table: &str, gids: &[[u8; 16]]) -> String {
    let gids: Vec<String> = gids.iter().map(literal).collect();
    let gids = gids.join(", ");
    format!("DELETE FROM {undo_table} WHERE undo_gid IN ({gids})")
}
