//! ON DELETE CASCADE on a participant. No trigger sees the rows that the server deletes, so a BEFORE DELETE
//! trigger on the parent deletes the children itself. Their own triggers then log them, deepest first, and an
//! undo restores them in the opposite order.
//!
//! A child must never be deleted without being logged. So the triggers' definer has the DELETE privilege on a
//! table only while that table has its undo triggers, and a cascade that lacks the privilege is refused.

use super::cascade_graph::{CascadeGraph, RowEvent};
use super::foreign_key_locks::{ForeignKeyTrigger, OUTDATED};
use super::name::GID;
use super::table::UndoTable;
use super::triggers::refuse_cascade;
use catalog::TableName;
use catalog::definition::{Action, ForeignKey};
use sql::ident::{quote_name, quote_qualified, quote_string};

/// The alias of every table that the trigger reads.
const READ: &str = "cascaded";

impl UndoTable {
    /// Returns true if deleting a row can change rows that reference it.
    pub(super) fn has_delete_actions(&self) -> bool {
        self.cascades.iter().any(|c| c.on_delete)
    }

    /// Returns the trigger that deletes a row's children, or refuses if that could not be undone. `family`
    /// holds the table and its children.
    pub(super) fn cascade_trigger(&self, family: &CascadeGraph) -> ForeignKeyTrigger {
        let keys = || family.keys_to((&self.table, RowEvent::Deleted));
        let actions = self.cascades.iter().filter(|c| c.on_delete).map(|cascade| {
            let found = keys().find(|(t, k)| k.name == cascade.key && quoted(t) == cascade.child);
            match found.filter(|(child, key)| is_comparable(family, child, key)) {
                Some((child, key)) => apply(family, child, key),
                None => refuse_cascade(&cascade.key),
            }
        });
        let actions: String = actions.collect();
        // DELETE IGNORE would skip a parent that must stay, and keep the deletion of its other children.
        let restricting = keys().filter(|(_, key)| key.on_delete == Action::Restrict);
        let checks: String = restricting
            .map(|(t, key)| restrict(family, t, key))
            .collect();
        // The unreachable FOR UPDATE makes the locks on the parent exclusive; see `cascade_locks`.
        let body = format!(
            "IF {GID} IS NOT NULL AND @@foreign_key_checks THEN BEGIN \
             DECLARE matched BIGINT; DECLARE has_deleted BOOL DEFAULT FALSE; \
             IF FALSE THEN SELECT 1 INTO matched FROM {} AS {READ} FOR UPDATE; END IF; \
             IF NOT @@sql_big_selects THEN SET sql_big_selects = 1; END IF; \
             {actions}IF has_deleted THEN BEGIN {checks}END; END IF; END; END IF; ",
            self.base_table()
        );
        self.link_trigger("BEFORE delete", &self.table, &body)
    }
}

/// Returns false for ENUM or SET columns with different members, which InnoDB compares by position.
fn is_comparable(family: &CascadeGraph, child: &TableName, key: &ForeignKey) -> bool {
    let column = |table: &TableName, name: &str| family.definitions.get(table)?.column(name);
    key.columns
        .iter()
        .zip(&key.referred)
        .all(|(own, referred)| {
            let pair = column(child, own).zip(column(&key.table, referred));
            pair.is_some_and(|(a, b)| {
                a.data_type == b.data_type
                    || [a, b]
                        .iter()
                        .all(|c| !matches!(c.base_type(), "enum" | "set"))
            })
        })
}

/// SQL for the ON DELETE action of a foreign key. A row without children can always be deleted.
fn apply(family: &CascadeGraph, child: &TableName, key: &ForeignKey) -> String {
    // Adding a child locks the parent in the referenced index, and so far only its primary key is locked.
    let mut indexes = family.indexes_of(&key.table, &key.referred);
    if indexes.contains(&"PRIMARY") {
        indexes.clear();
    }
    let lock = |index| count(&key.table, Some(index), &key.referred, key);
    let locks: String = indexes.into_iter().map(lock).collect();
    let (table, index) = (quoted(child), child_index(family, child, key));
    let action = if key.on_delete == Action::Cascade && *child != key.table {
        let rows = matching(&table, index, &key.columns, key);
        format!("DELETE {table} FROM {table}{rows}; SET has_deleted = TRUE; ")
    } else {
        refuse_cascade(&key.name)
    };
    let children = count(child, index, &key.columns, key);
    or_refuse(
        key,
        &format!("{locks}{children}IF matched THEN {action}END IF; "),
    )
}

/// SQL that fails with the server's own error number if the row has children by a RESTRICT foreign key.
fn restrict(family: &CascadeGraph, child: &TableName, key: &ForeignKey) -> String {
    let text = format!(
        "Cannot delete or update a parent row: a foreign key constraint fails ({}, CONSTRAINT {})",
        quoted(child),
        quote_name(&key.name)
    );
    let check = format!(
        "{}IF matched THEN SIGNAL SQLSTATE '23000' SET MYSQL_ERRNO = 1451, MESSAGE_TEXT = {}; END IF; ",
        count(child, child_index(family, child, key), &key.columns, key),
        quote_string(&text, false)
    );
    or_refuse(key, &check)
}

/// Wraps `steps` so that the statement is refused if they cannot run. Error 1442 means that the child table
/// is in use by the statement itself or by a cycle of cascades.
fn or_refuse(key: &ForeignKey, steps: &str) -> String {
    let refusal = refuse_cascade(&key.name);
    format!("BEGIN DECLARE EXIT HANDLER FOR 1442, {OUTDATED} {refusal}{steps}END; ")
}

fn child_index<'l>(
    family: &'l CascadeGraph,
    child: &TableName,
    key: &ForeignKey,
) -> Option<&'l str> {
    family.indexes_of(child, &key.columns).first().copied()
}

/// SQL that locks the rows whose `columns` hold the deleted row's key, and counts them into `matched`.
fn count(table: &TableName, index: Option<&str>, columns: &[String], key: &ForeignKey) -> String {
    let (table, rows) = (quoted(table), matching(READ, index, columns, key));
    format!(
        "SELECT COUNT(*) INTO matched FROM {table} AS {READ}{rows} LIMIT 1 LOCK IN SHARE MODE; "
    )
}

/// The index hint and WHERE clause for those rows. A table scan would lock every row.
fn matching(alias: &str, index: Option<&str>, columns: &[String], key: &ForeignKey) -> String {
    let index = index.map(|name| format!(" FORCE INDEX ({})", quote_name(name)));
    let same =
        |(c, r): (&String, &String)| format!("{alias}.{} = OLD.{}", quote_name(c), quote_name(r));
    let same: Vec<String> = columns.iter().zip(&key.referred).map(same).collect();
    format!("{} WHERE {}", index.unwrap_or_default(), same.join(" AND "))
}

fn quoted(table: &TableName) -> String {
    quote_qualified(&table.database, &table.table)
}
