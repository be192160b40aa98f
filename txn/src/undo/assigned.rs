//! Tables whose own triggers assign columns of their row. These run again when a row is put back, and no
//! server can switch them off for one connection. So a trigger in front of them saves the values that undo
//! writes, and one behind them assigns these again.

use super::name::{self, DEFINER, UNDOING};
use super::obstacle::NotUndoable;
use super::table::UndoTable;
use super::unchecked::NOT_STRICT;
use catalog::TableName;
use catalog::definition::{Column, OfRow, Trigger};
use sql::ident::{quote_name, quote_qualified};

/// Kinds of the triggers around a table's own: for inserts, then for updates.
pub(super) const AROUND: [&str; 4] = [
    "save_insert",
    "restore_insert",
    "save_update",
    "restore_update",
];

/// Events at which triggers can assign columns.
const INSERT: &str = "BEFORE INSERT";
const UPDATE: &str = "BEFORE UPDATE";

/// What the triggers of one event assign.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Assigned {
    event: &'static str,
    /// The one of them that runs first.
    first: String,
    columns: Vec<Column>,
}

impl Assigned {
    /// One for each event at which some of these columns are assigned; an error if a trigger does more.
    pub(super) fn of(
        triggers: &[Trigger],
        columns: &[Column],
    ) -> Result<Vec<Assigned>, NotUndoable> {
        let mut known: Vec<(&Trigger, &OfRow)> = Vec::new();
        for trigger in triggers {
            // One that refuses changes may refuse the way back.
            let only_assigns =
                |t: &&OfRow| t.others.is_empty() && !t.body.to_ascii_uppercase().contains("SIGNAL");
            let of_row = trigger.of_row.as_ref().filter(only_assigns);
            let of_row = of_row.ok_or_else(|| NotUndoable::Trigger(trigger.name.clone()))?;
            known.push((trigger, of_row));
        }
        let of_event = |event: &'static str| {
            let all = || known.iter().filter(|(t, _)| t.event == event);
            let (first, _) = all().min_by_key(|(_, of_row)| of_row.order)?;
            let is_set = |c: &&Column| {
                let mut set = all().flat_map(|(_, of_row)| &of_row.sets);
                c.generated.is_none() && set.any(|name| name.eq_ignore_ascii_case(&c.name))
            };
            let columns: Vec<Column> = columns.iter().filter(is_set).cloned().collect();
            let first = first.name.clone();
            (!columns.is_empty()).then_some(Assigned {
                event,
                first,
                columns,
            })
        };
        Ok([INSERT, UPDATE].into_iter().filter_map(of_event).collect())
    }

    /// All that the triggers around them depend on, as text.
    pub(super) fn shape(&self) -> String {
        let names: Vec<&str> = self.columns.iter().map(|c| c.name.as_str()).collect();
        format!(", {} {} {}", self.event, self.first, names.join(" "))
    }

    /// Names of the two triggers around them, and the statements that make these.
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
            make(AROUND[at], &format!("PRECEDES {in_front}"), save),
            make(AROUND[at + 1], "", restore),
        ]
    }
}

/// An ENUM is saved by its number, which is 0 for a value that was none of the list. A strict trigger cannot
/// assign that, so the table's own get the first of the list instead.
fn save(saved: &str, column: &Column) -> String {
    let new = format!("NEW.{}", quote_name(&column.name));
    match column.base_type() {
        "enum" => format!(
            "SET {saved} = CAST({new} AS UNSIGNED); IF {saved} = 0 THEN SET {new} = 1; END IF; "
        ),
        _ => format!("SET {saved} = {new}; "),
    }
}

/// A server takes the sql_mode back when the trigger ends.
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
