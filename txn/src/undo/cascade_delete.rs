//! ON DELETE actions on a participant. No trigger sees the rows that the server changes, so a BEFORE DELETE
//! trigger on the parent gets them into the undo log, in one of two ways:
//!
//! - It deletes the children itself, and their own triggers log them. The triggers' definer has the DELETE
//!   privilege on a table only while that table is logged, and a cascade that lacks it is refused.
//! - For SET NULL, and where deleting would fire the user's triggers, it logs what the server is about to do.

use super::cascade_graph::CascadeGraph;
use super::column;
use super::global_row_lock::RowChange;
use super::lock_procedure::BIG_SELECTS;
use super::name::{self, ALL_ROWS, GID, SYSTEM_COLUMNS};
use super::table::{UndoTable, has_delete_trigger, is_unique, shares_column};
use super::triggers::{UndoTrigger, outdated_errors};
use catalog::TableName;
use catalog::definition::{Action, ForeignKey};
use errors::TransactionError;
use errors::number::{ER_CANT_UPDATE_USED_TABLE_IN_SF_OR_TRG, ER_ROW_IS_REFERENCED_2};
use schema::child_keys::ChildKey;
use sql::ident::quote_name;
use sql::literal::quote_string;
use std::collections::{BTreeMap, BTreeSet};

/// The alias of every table that the trigger reads.
const READ: &str = "cascaded";
/// The name of the row that the statement deletes.
const DELETED: &str = "OLD";

impl UndoTable {
    /// Returns true if deleting a row can change rows that reference it.
    pub(super) fn has_delete_actions(&self) -> bool {
        self.children
            .iter()
            .any(|c| c.key.on_delete != Action::Restrict)
    }

    /// Returns the trigger that logs a row's ON DELETE actions, or refuses them.
    pub(super) fn cascade_trigger(&self, family: &CascadeGraph) -> UndoTrigger {
        let mut cascade = Cascade {
            family,
            logged: BTreeSet::new(),
        };
        let actions = cascade.actions(self, DELETED);
        // An unreachable FOR UPDATE makes the locks exclusive; see `cascade_locks`.
        cascade.logged.insert(&self.table);
        let never = |t: &&TableName| {
            format!(
                "SELECT 1 INTO matched FROM {} AS {READ} FOR UPDATE; ",
                t.quoted()
            )
        };
        let never: String = cascade.logged.iter().map(never).collect();
        UndoTrigger {
            on: self.table.clone(),
            name: name::trigger(&self.table, "cascade"),
            when: "BEFORE DELETE".into(),
            body: format!(
                "IF {GID} IS NOT NULL AND @@foreign_key_checks THEN BEGIN \
                 DECLARE matched BIGINT; DECLARE must_delete BOOL DEFAULT FALSE; \
                 IF FALSE THEN {never}END IF; {BIG_SELECTS}{actions}END; END IF; "
            ),
        }
    }
}

/// Builds the body of one trigger.
struct Cascade<'f> {
    family: &'f CascadeGraph,
    /// The tables whose rows the trigger logs. Those rows have not changed yet, so a second path to one of
    /// the tables could log a row twice.
    logged: BTreeSet<&'f TableName>,
}

impl<'f> Cascade<'f> {
    /// SQL for all foreign keys that reference a deleted `row` of `parent`.
    fn actions(&mut self, parent: &'f UndoTable, row: &str) -> String {
        let mut steps = String::new();
        let mut checks = String::new();
        let mut to_log: BTreeMap<&TableName, Vec<&ForeignKey>> = BTreeMap::new();
        for ChildKey { child, key } in &parent.children {
            // The temporary table of an ALTER TABLE has no definition.
            let Some(definition) = self.family.definitions.get(child) else {
                continue;
            };
            let is_cascade = key.on_delete == Action::Cascade;
            if key.on_delete == Action::Restrict {
                checks += &self.if_children(child, key, row, &restrict(child, key));
            } else if !self.is_comparable(child, key) {
                steps += &refuse_cascade(&key.name);
            } else if is_cascade && *child == self.family.table {
                steps += &self.if_children(child, key, row, &refuse_cycle(key, row));
            } else if is_cascade && row == DELETED && !has_delete_trigger(definition) {
                let table = child.quoted();
                let rows = self.children(child, &table, key, row);
                let delete = format!("DELETE {table} FROM {table}{rows}; SET must_delete = TRUE; ");
                steps += &self.if_children(child, key, row, &delete);
            } else {
                to_log.entry(child).or_default().push(key);
            }
        }
        for (child, mut keys) in to_log {
            keys.sort_by_key(|key| key.on_delete != Action::Cascade);
            let is_first_path = self.logged.insert(child);
            for (position, key) in keys.iter().enumerate() {
                let is_reached_once = is_first_path
                    && (row == DELETED || is_unique(&parent.definition, &key.referred));
                let undo = self.family.logged.get(child).filter(|_| is_reached_once);
                let log = undo.and_then(|undo| self.log(undo, &keys, position, row));
                let action = log.unwrap_or_else(|| refuse_cascade(&key.name));
                steps += &self.if_children(child, key, row, &action);
            }
        }
        // DELETE IGNORE would skip a parent that must stay, and keep what was done for its other children.
        if !checks.is_empty() {
            steps += &format!("IF must_delete THEN {checks}END IF; ");
        }
        steps
    }

    /// SQL that logs the children by one of the `keys`, except those that an earlier key has logged. Returns
    /// `None` if SET NULL would cascade further.
    fn log(
        &mut self,
        child: &'f UndoTable,
        keys: &[&ForeignKey],
        position: usize,
        parent: &str,
    ) -> Option<String> {
        let key = keys[position];
        let [cursor, old, new] =
            ["children", "old", "new"].map(|name| format!("{name}_{}", self.logged.len()));
        let mut rows = self.children(&child.table, READ, key, parent);
        for earlier in &keys[..position] {
            rows += &format!(
                " AND ({}) IS NOT TRUE",
                refers(READ, &earlier.columns, earlier, parent)
            );
        }
        if child.table == self.family.table {
            rows += &format!(
                " AND NOT ({})",
                column::all_same(child.key_columns(), READ, DELETED)
            );
        }
        let mut steps = String::new();
        let change = if key.on_delete == Action::Cascade {
            steps += &format!("SET must_delete = TRUE; {}", self.actions(child, &old));
            RowChange::Delete { old: &old }
        } else {
            steps += &format!("DECLARE {new} ROW TYPE OF {cursor} DEFAULT {old}; ");
            for key in &keys[position..] {
                if child
                    .children
                    .iter()
                    .any(|c| shares_column(&c.key.referred, &key.columns))
                {
                    return None;
                }
                let nulls = Vec::from_iter(
                    key.columns
                        .iter()
                        .map(|c| format!("{new}.{} = NULL", quote_name(c))),
                );
                let refers = refers(&old, &key.columns, key, parent);
                steps += &format!("IF {refers} THEN SET {}; END IF; ", nulls.join(", "));
            }
            // With a key, the undo finds the row and notices if it has not changed.
            if child.identity.is_none() {
                steps += "SET must_delete = TRUE; ";
            }
            RowChange::Update {
                old: &old,
                new: &new,
            }
        };
        let columns = child.definition.columns.iter();
        let columns = Vec::from_iter(columns.map(|c| format!("{READ}.{}", quote_name(&c.name))));
        // The empty INSERT fails if the undo table has since got more columns.
        Some(format!(
            "BEGIN DECLARE {cursor} CURSOR FOR SELECT {} FROM {} AS {READ}{rows} \
             {ALL_ROWS} LOCK IN SHARE MODE; \
             INSERT INTO {} SELECT {} FROM DUAL WHERE FALSE; \
             FOR {old} IN {cursor} DO BEGIN {steps}{}{}END; END FOR; END; ",
            columns.join(", "),
            child.table.quoted(),
            child.name(),
            vec!["NULL"; SYSTEM_COLUMNS.len() + child.columns.len()].join(", "),
            child.lock_rows(change),
            child.log_images(change)
        ))
    }

    /// Returns false for ENUM or SET columns with different members, which InnoDB compares by position.
    fn is_comparable(&self, child: &TableName, key: &ForeignKey) -> bool {
        let column =
            |table: &TableName, name: &str| self.family.definitions.get(table)?.column(name);
        key.columns
            .iter()
            .zip(&key.referred)
            .all(|(own, referred)| {
                let pair = column(child, own).zip(column(&key.table, referred));
                pair.is_some_and(|(a, b)| {
                    let has_members = [a, b]
                        .iter()
                        .any(|c| matches!(c.base_type(), "enum" | "set"));
                    a.data_type == b.data_type || !has_members
                })
            })
    }

    /// SQL that locks the children of `row`, and runs `action` if there are any. The statement is refused if
    /// that cannot run. Error 1442 means that the child table is in use by the statement itself or by a
    /// cycle.
    fn if_children(&self, child: &TableName, key: &ForeignKey, row: &str, action: &str) -> String {
        let count = |table: &TableName, rows: String| {
            let table = table.quoted();
            format!(
                "SET matched = (SELECT COUNT(*) FROM {table} AS {READ}{rows} LOCK IN SHARE MODE); "
            )
        };
        // Adding a child locks the parent in the referenced index, and so far only its primary key is locked.
        let mut indexes = self.family.indexes_of(&key.table, &key.referred);
        if indexes.contains(&"PRIMARY") {
            indexes.clear();
        }
        let lock = |index| {
            count(
                &key.table,
                using(Some(index), &refers(READ, &key.referred, key, row)),
            )
        };
        format!(
            "BEGIN DECLARE EXIT HANDLER FOR {ER_CANT_UPDATE_USED_TABLE_IN_SF_OR_TRG}, {} \
             {}{}{}IF matched THEN {action}END IF; END; ",
            outdated_errors(),
            refuse_cascade(&key.name),
            String::from_iter(indexes.into_iter().map(lock)),
            count(child, self.children(child, READ, key, row))
        )
    }

    /// The index hint and WHERE clause for the children of `row`.
    fn children(&self, child: &TableName, alias: &str, key: &ForeignKey, row: &str) -> String {
        let indexes = self.family.indexes_of(child, &key.columns);
        using(
            indexes.first().copied(),
            &refers(alias, &key.columns, key, row),
        )
    }
}

/// A table scan would lock every row.
fn using(index: Option<&str>, condition: &str) -> String {
    let hint = index.map(|name| format!(" FORCE INDEX ({})", quote_name(name)));
    format!("{} WHERE {condition}", hint.unwrap_or_default())
}

/// SQL condition: these columns of `alias` hold the value of `parent` that the key references.
fn refers(alias: &str, columns: &[String], key: &ForeignKey, parent: &str) -> String {
    column::pairs_equal(alias, columns, parent, &key.referred)
}

/// SQL that fails with the server's own error number for a RESTRICT foreign key.
fn restrict(child: &TableName, key: &ForeignKey) -> String {
    let text = format!(
        "Cannot delete or update a parent row: a foreign key constraint fails ({}, CONSTRAINT {})",
        child.quoted(),
        quote_name(&key.name)
    );
    let text = quote_string(&text);
    format!(
        "SIGNAL SQLSTATE '23000' SET MYSQL_ERRNO = {ER_ROW_IS_REFERENCED_2}, MESSAGE_TEXT = {text}; "
    )
}

/// SQL that refuses a cascade to the `matched` rows of the statement's own table, unless the deleted row is
/// the only one: the root of a tree may reference itself, as Flowable's do.
fn refuse_cycle(key: &ForeignKey, row: &str) -> String {
    let refusal = refuse_cascade(&key.name);
    if row != DELETED {
        return refusal;
    }
    let references_itself = refers(row, &key.columns, key, row);
    format!("IF matched > 1 OR ({references_itself}) IS NOT TRUE THEN {refusal}END IF; ")
}

/// SQL that fails because the action of this foreign key could not be undone.
pub(super) fn refuse_cascade(key: &str) -> String {
    name::signal(TransactionError::CascadeNotUndoable { key: key.into() })
}
