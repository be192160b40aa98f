//! The triggers that keep images, and guard the rows of these.

use super::bulk::{self, CHECKS_ON, MAY_BULK};
use super::column;
use super::name::{self, DEFINER, GID, ON_GUARD, RELATIVE};
use super::table::UndoTable;
use errors::{ClientError, TransactionError};
use sql::ident::{quote_name, quote_qualified, quote_string};

/// Images that the trigger of an event keeps: rows of the undo table, and where they come from.
type Images = &'static [(&'static str, &'static str)];

const EVENTS: [(&str, Images); 3] = [
    ("insert", &[("insert", "NEW")]),
    ("update", &[("before", "OLD"), ("after", "NEW")]),
    ("delete", &[("delete", "OLD")]),
];

impl UndoTable {
    /// Names of the triggers and the statements that make them, in the order in which they are made. Those
    /// that keep images, one for each event, run behind all others, so they see what is stored.
    pub fn triggers(&self, has_snapshot_isolation: bool) -> Vec<(String, String)> {
        let keeping = EVENTS.map(|(event, images)| {
            let name = name::trigger(&self.table, event);
            let guard = self.guard(event, has_snapshot_isolation);
            let sql = format!(
                "CREATE OR REPLACE DEFINER={DEFINER} TRIGGER {} AFTER {event} ON {} FOR EACH ROW \
                 BEGIN {}{}END",
                quote_qualified(&self.table.database, &name),
                quote_qualified(&self.table.database, &self.table.table),
                bulk::refusal(event),
                self.unless_clear(guard + &self.keep(event, images))
            );
            (name, sql)
        });
        let around = self.assigned.iter().flat_map(|a| a.triggers(&self.table));
        around.chain(keeping).collect()
    }

    /// Makes the account whose rights the triggers have, with those that they need.
    pub fn grant(&self) -> [String; 4] {
        let table = quote_qualified(&self.table.database, &self.table.table);
        // To assign a column of NEW needs it.
        let update = if self.assigned.is_empty() {
            ""
        } else {
            ", UPDATE"
        };
        [
            format!("CREATE USER IF NOT EXISTS {DEFINER} ACCOUNT LOCK"),
            format!("GRANT INSERT ON {} TO {DEFINER}", self.name()),
            format!("GRANT {ON_GUARD} ON {} TO {DEFINER}", self.guard_name()),
            format!("GRANT SELECT, TRIGGER{update} ON {table} TO {DEFINER}"),
        ]
    }

    /// UUID_SHORT() grows with every call on a server, whatever the table: the order of changes.
    fn keep(&self, event: &str, images: Images) -> String {
        let row = |(op, from): &(&str, &str)| {
            let values = self.columns.iter().map(|c| {
                let name = quote_name(&c.name);
                format!(", {from}.{name}")
            });
            let values: String = values.collect();
            format!("({GID}, seq, '{op}', {RELATIVE} IS TRUE{values})")
        };
        let rows: Vec<String> = images.iter().map(row).collect();
        let end_all_clear = self.all_clear.as_ref().map(|clear| clear.end());
        let insert = format!("INSERT INTO {} VALUES {}; ", self.name(), rows.join(", "));
        let insert = match event {
            "update" => self.unless_skipped(&insert),
            _ => insert,
        };
        format!(
            "IF {GID} IS NOT NULL THEN BEGIN DECLARE seq BIGINT UNSIGNED DEFAULT UUID_SHORT(); {}{}\
             IF {MAY_BULK} THEN {CHECKS_ON}END IF; {insert}END; END IF; ",
            self.refuse(event),
            end_all_clear.unwrap_or_default()
        )
    }

    /// Refuses changes with which others come that no trigger sees.
    fn refuse(&self, event: &str) -> String {
        let refused = self.cascades.iter().filter_map(|cascade| {
            let when = match event {
                "delete" if cascade.on_delete => "TRUE".to_string(),
                "update" if !cascade.on_update.is_empty() => self.changes(&cascade.on_update),
                _ => return None,
            };
            let key = cascade.key.clone();
            let error = ClientError::from(TransactionError::Cascades { key });
            let (code, text) = (error.code(), quote_string(&error.to_string(), false));
            Some(format!(
                "IF {when} THEN SIGNAL SQLSTATE '{}' SET MYSQL_ERRNO = {}, MESSAGE_TEXT = {text}; END IF; ",
                code.sqlstate, code.number
            ))
        });
        refused.collect()
    }

    /// A condition: an update changes one of these columns.
    fn changes(&self, columns: &[String]) -> String {
        let changed = columns.iter().map(|name| {
            let mut known = self.columns.iter();
            match known.find(|c| c.name.eq_ignore_ascii_case(name)) {
                Some(column) => format!("NOT ({})", column::same(column, "OLD", "NEW")),
                None => "TRUE".to_string(),
            }
        });
        changed.collect::<Vec<_>>().join(" OR ")
    }
}
