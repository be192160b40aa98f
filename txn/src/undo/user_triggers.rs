//! Undo for tables with user triggers that assign columns of `NEW`. Those triggers fire again when a row is
//! restored, and cannot be disabled for one connection. So a trigger before them saves the values that the
//! undo writes, and a trigger after them restores these values.

use super::constraint_checks::NOT_STRICT;
use super::name::{self, DEFINER, UNDOING};
use super::restrictions::NotUndoable;
use super::table::UndoTable;
use catalog::TableName;
use catalog::definition::{Column, Trigger, TriggerAnalysis};
use sql::ident::{quote_name, quote_qualified};

/// Kinds of the triggers that wrap the user triggers: two for INSERT, then two for UPDATE.
pub(super) const WRAPPER_KINDS: [&str; 4] = [
    "save_insert",
    "restore_insert",
    "save_update",
    "restore_update",
];

/// Events at which triggers can assign columns.
const INSERT: &str = "BEFORE INSERT";
const UPDATE: &str = "BEFORE UPDATE";

/// The columns that the user triggers of one event assign.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AssignedColumns {
    event: &'static str,
    /// Name of the user trigger that fires first.
    first: String,
    columns: Vec<Column>,
}

impl AssignedColumns {
    /// Returns one entry for each event whose triggers assign any of `columns`. Fails if a trigger does more
    /// than assign.
    pub(super) fn of(
        triggers: &[Trigger],
        columns: &[Column],
    ) -> Result<Vec<AssignedColumns>, NotUndoable> {
        let mut known: Vec<(&Trigger, &TriggerAnalysis)> = Vec::new();
        for trigger in triggers {
            // A trigger that can reject changes could also reject the undo.
            let only_assigns = |t: &&TriggerAnalysis| {
                t.statements.is_empty() && !t.body.to_ascii_uppercase().contains("SIGNAL")
            };
            let analysis = trigger.analysis.as_ref().filter(only_assigns);
            let analysis = analysis.ok_or_else(|| NotUndoable::Trigger(trigger.name.clone()))?;
            known.push((trigger, analysis));
        }
        let of_event = |event: &'static str| {
            let all = || known.iter().filter(|(t, _)| t.event == event);
            let (first, _) = all().min_by_key(|(_, analysis)| analysis.order)?;
            let is_set = |c: &&Column| {
                let mut set = all().flat_map(|(_, analysis)| &analysis.sets);
                c.generated.is_none() && set.any(|name| name.eq_ignore_ascii_case(&c.name))
            };
            let columns: Vec<Column> = columns.iter().filter(is_set).cloned().collect();
            let first = first.name.clone();
            (!columns.is_empty()).then_some(AssignedColumns {
                event,
                first,
                columns,
            })
        };
        Ok([INSERT, UPDATE].into_iter().filter_map(of_event).collect())
    }

    /// Returns everything that the wrapper triggers depend on, as a string.
    pub(super) fn shape(&self) -> String {
        let names: Vec<&str> = self.columns.iter().map(|c| c.name.as_str()).collect();
        format!(", {} {} {}", self.event, self.first, names.join(" "))
    }

    /// Returns the name and CREATE statement of both wrapper triggers.
    pub(super) fn triggers(&self, table: &TableName) -> [(String, String); 2] {
        let make = |kind: &str, place: &str, assign: fn(&str, &Column) -> String| {
            let columns = self.columns.iter().enumerate();
            let all = columns.map(|(i, c)| assign(&format!("{UNDOING}_{i}"), c));
            let name = name::trigger(table, kind);
            let sql = format!(
                "CREATE DEFINER={DEFINER} TRIGGER {} {} ON {} FOR EACH ROW {place} \
                 IF {UNDOING} IS NOT NULL THEN {}END IF",
                quote_qualified(&table.database, &name),
                self.event,
                quote_qualified(&table.database, &table.table),
                all.collect::<String>()
            );
            (name, sql)
        };
        let (at, in_front) = (
            2 * usize::from(self.event == UPDATE),
            quote_name(&self.first),
        );
        [
            make(WRAPPER_KINDS[at], &format!("PRECEDES {in_front}"), save),
            make(WRAPPER_KINDS[at + 1], "", restore),
        ]
    }
}

/// SQL that saves a value. An ENUM is saved by index, which is 0 for an invalid value. A strict trigger
/// cannot assign 0, so the user triggers see the first member instead.
fn save(saved: &str, column: &Column) -> String {
    let new = format!("NEW.{}", quote_name(&column.name));
    match column.base_type() {
        "enum" => format!(
            "SET {saved} = CAST({new} AS UNSIGNED); IF {saved} = 0 THEN SET {new} = 1; END IF; "
        ),
        _ => format!("SET {saved} = {new}; "),
    }
}

/// SQL that restores a saved value. The server resets `sql_mode` when the trigger ends.
fn restore(saved: &str, column: &Column) -> String {
    let assign = format!("SET NEW.{} = {saved}; ", quote_name(&column.name));
    match column.base_type() {
        "enum" => format!("IF {saved} = 0 THEN SET sql_mode = {NOT_STRICT}; END IF; {assign}"),
        _ => assign,
    }
}

impl UndoTable {
    pub(super) fn is_assigned_by_updates(&self) -> bool {
        self.assigned.iter().any(|a| a.event == UPDATE)
    }
}
