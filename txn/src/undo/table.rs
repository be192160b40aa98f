//! Derives a table's undo table, and checks whether it can have one.

use super::constraint_checks::ForeignKeyColumns;
use super::global_row_lock::LockedKey;
use super::lock_bypass::LockBypass;
use super::restrictions::NotUndoable;
use super::user_triggers::AssignedColumns;
use super::{column, generated_columns, name, update_ignore};
use catalog::TableName;
use catalog::definition::{Action, Column, TableDefinition};
use sql::ident::{quote_qualified, quote_string};

/// Columns that an undo table has in addition to those of its base table.
const SYSTEM_COLUMNS: [&str; 4] = ["undo_gid", "undo_seq", "undo_op", "undo_relative"];

/// Table metadata that the table's own definition does not contain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UndoMetadata {
    /// The storage engine, as the server names it.
    pub engine: String,
    /// True for WITH SYSTEM VERSIONING.
    pub is_versioned: bool,
    /// True if the table has an application-time period.
    pub has_period: bool,
    /// Columns that are in any index.
    pub indexed: Vec<String>,
    /// Foreign keys that reference the table, including those that do not cascade.
    pub referring: Vec<Cascade>,
}

/// The referential actions of a foreign key. No trigger sees the child rows that they change.
///
/// The `Debug` output is hashed into the undo table's comment, so renaming the type or a field changes that
/// comment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cascade {
    /// Name of the foreign key.
    pub key: String,
    /// True if deleting the parent row changes or deletes its children.
    pub on_delete: bool,
    /// Parent columns whose update changes the children.
    pub on_update: Vec<String>,
    /// The quoted, qualified name of the child table.
    pub child: String,
    /// Pairs of (child column, referenced column).
    pub columns: Vec<(String, String)>,
}

/// A table whose changes can be undone. Generates the SQL for its undo table, lock table and triggers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UndoTable {
    pub(super) table: TableName,
    /// The logged columns: all that are not generated, and the primary key.
    pub(super) columns: Vec<Column>,
    /// Positions of the primary key in `columns`.
    pub(super) key: Vec<usize>,
    /// Positions of columns in a unique key, for which the order of changes may matter.
    pub(super) unique: Vec<usize>,
    /// Positions of columns whose change UPDATE IGNORE may skip.
    pub(super) refusable: Vec<usize>,
    /// The table's foreign keys (`parents`) and those that reference it (`children`).
    pub(super) parents: Vec<ForeignKeyColumns>,
    pub(super) children: Vec<ForeignKeyColumns>,
    /// Keys whose values get lock records, the primary key first.
    pub(super) locked_keys: Vec<LockedKey>,
    /// Referential actions that the triggers must perform themselves or reject.
    pub(super) cascades: Vec<Cascade>,
    /// True if the triggers of parent tables may delete rows of this table ([`super::cascade_delete`]).
    pub(super) accepts_cascades: bool,
    /// Columns that the table's user triggers assign.
    pub(super) assigned: Vec<AssignedColumns>,
    /// The lock-check bypass for the triggers. Set only while they are being created.
    pub(super) bypass: Option<LockBypass>,
}

impl UndoTable {
    /// Derives the undo table of a table, or returns why it cannot have one.
    pub fn of(
        table: &TableName,
        definition: &TableDefinition,
        metadata: &UndoMetadata,
    ) -> Result<UndoTable, NotUndoable> {
        if !metadata.engine.eq_ignore_ascii_case("InnoDB") {
            return Err(NotUndoable::NotTransactional(metadata.engine.clone()));
        }
        if metadata.is_versioned {
            return Err(NotUndoable::Versioned);
        }
        if metadata.has_period {
            return Err(NotUndoable::Period);
        }
        if let Some(column) = generated_columns::session_dependent(definition, &metadata.indexed) {
            return Err(NotUndoable::Generated(column.name.clone()));
        }
        if let Some(name) = SYSTEM_COLUMNS
            .iter()
            .find(|n| definition.column(n).is_some())
        {
            return Err(NotUndoable::Column(name));
        }
        let primary = definition.unique_keys.iter().find(|k| k.name == "PRIMARY");
        let primary = primary
            .filter(|k| k.partial.is_empty())
            .ok_or(NotUndoable::NoPrimaryKey)?;
        let is_logged = |c: &&Column| c.generated.is_none() || primary.has(&c.name);
        let columns = Vec::from_iter(definition.columns.iter().filter(is_logged).cloned());
        let assigned = AssignedColumns::of(&definition.triggers, &columns)?;
        let position = |name: &String| {
            let mut columns = columns.iter();
            columns.position(|c| c.name.eq_ignore_ascii_case(name))
        };
        let key = primary.columns.iter().filter_map(position).collect();
        let in_unique = |c: &Column| {
            let mut keys = definition.unique_keys.iter();
            // A prefix key or functional key may involve any column.
            keys.any(|k| k.has(&c.name) || !k.partial.is_empty())
        };
        let unique = (0..columns.len()).filter(|i| in_unique(&columns[*i]));
        let parents = definition.foreign_keys.iter();
        let children = metadata.referring.iter().map(|c| ForeignKeyColumns {
            name: c.key.clone(),
            child: c.child.clone(),
            parent: quote_qualified(&table.database, &table.table),
            columns: c.columns.clone(),
        });
        let cascades = |c: &&Cascade| c.on_delete || !c.on_update.is_empty();
        let mut actions = definition.foreign_keys.iter().map(|key| key.on_delete);
        Ok(UndoTable {
            table: table.clone(),
            accepts_cascades: actions.any(|a| a == Action::Cascade)
                && !has_delete_trigger(definition),
            key,
            unique: unique.collect(),
            refusable: update_ignore::refusable(definition, &columns, &metadata.indexed),
            parents: parents
                .map(|key| ForeignKeyColumns::of(table, key))
                .collect(),
            children: children.collect(),
            locked_keys: LockedKey::all(definition, primary),
            columns,
            cascades: Vec::from_iter(metadata.referring.iter().filter(cascades).cloned()),
            assigned,
            bypass: None,
        })
    }

    /// Returns the name of the base table.
    pub fn table(&self) -> &TableName {
        &self.table
    }

    /// Returns the qualified name of the undo table.
    pub fn name(&self) -> String {
        name::undo_table(&self.table)
    }

    /// Returns a hash of the layout of the row images.
    fn shape(&self) -> String {
        let columns = self.columns.iter().map(column::log_definition);
        let key = self.key.iter().map(|i| format!(", {i}"));
        let assigned = self.assigned.iter().map(AssignedColumns::shape);
        let definition: String = columns.chain(key).chain(assigned).collect();
        format!("{:016x}", name::number(definition.bytes()))
    }

    /// Returns the undo table's comment: the layout hash, a hash of the cascades that its triggers reject,
    /// the length of the database name, and the base table's name. The length separates database from table.
    pub(super) fn comment(&self) -> String {
        let refused = name::number(format!("{:?}", self.cascades).bytes());
        let (length, table) = (self.table.database.len(), &self.table);
        format!("{} {refused:016x} {length} {table}", self.shape())
    }

    /// Returns true if an undo table with this comment matches the table's current layout.
    pub(super) fn has_shape(&self, comment: &str) -> bool {
        comment.split(' ').next() == Some(&self.shape())
    }

    /// Parses the base table's name from an undo table's comment.
    pub(super) fn from_comment(comment: &str) -> Option<TableName> {
        let mut parts = comment.splitn(4, ' ').skip(2);
        let (length, names) = (parts.next()?, parts.next()?);
        let (database, table) = names.split_at_checked(length.parse().ok()?)?;
        Some(TableName::new(database, table.strip_prefix('.')?))
    }

    /// Returns the statement that creates the undo table, unless it exists.
    pub fn create(&self) -> String {
        let columns: Vec<String> = self.columns.iter().map(column::log_definition).collect();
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

/// Returns true if a user trigger fires on DELETE. A cascade does not fire it, but an explicit delete would.
pub(super) fn has_delete_trigger(definition: &TableDefinition) -> bool {
    definition
        .triggers
        .iter()
        .any(|t| t.event.ends_with("DELETE"))
}

/// Formats a gid as a SQL hexadecimal literal.
pub(super) fn literal(gid: &[u8; 16]) -> String {
    let digits: String = gid.iter().map(|b| format!("{b:02x}")).collect();
    format!("x'{digits}'")
}

/// A statement that deletes the entries of finished transactions from an undo table.
pub(super) fn purge(undo_table: &str, gids: &[[u8; 16]]) -> String {
    let gids: Vec<String> = gids.iter().map(literal).collect();
    let gids = gids.join(", ");
    format!("DELETE FROM {undo_table} WHERE undo_gid IN ({gids})")
}
