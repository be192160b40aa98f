//! The triggers that write the undo log and take global row locks on the changed rows.

use super::bulk_insert;
use super::bulk_insert::{CHECKS_ON, MAY_BULK};
use super::column;
use super::name::{self, DEFINER, GID, LOCK_TABLE_PRIVILEGES, RELATIVE};
use super::table::UndoTable;
use errors::{ClientError, TransactionError};
use sql::ident::{quote_name, quote_qualified, quote_string};

/// The row images that an event's trigger logs, as (`undo_op`, `OLD` or `NEW`).
type Images = &'static [(&'static str, &'static str)];

const EVENTS: [(&str, Images); 3] = [
    ("insert", &[("insert", "NEW")]),
    ("update", &[("before", "OLD"), ("after", "NEW")]),
    ("delete", &[("delete", "OLD")]),
];

impl UndoTable {
    /// Returns the name and CREATE statement of each trigger, in creation order. The logging triggers, one
    /// per event, fire after all others, so they see the stored values.
    pub fn triggers(&self, has_snapshot_isolation: bool) -> Vec<(String, String)> {
        let logging = EVENTS.map(|(event, images)| {
            let name = name::trigger(&self.table, event);
            let lock_check = self.lock_check(event, has_snapshot_isolation);
            let sql = format!(
                "CREATE OR REPLACE DEFINER={DEFINER} TRIGGER {} AFTER {event} ON {} FOR EACH ROW \
                 BEGIN {}{}END",
                quote_qualified(&self.table.database, &name),
                quote_qualified(&self.table.database, &self.table.table),
                bulk_insert::refusal(event),
                self.unless_bypassed(lock_check + &self.log_images(event, images))
            );
            (name, sql)
        });
        let wrappers = self.assigned.iter().flat_map(|a| a.triggers(&self.table));
        wrappers.chain(logging).collect()
    }

    /// Returns the statements that create the triggers' definer and grant its privileges.
    pub fn grant(&self) -> [String; 4] {
        let table = quote_qualified(&self.table.database, &self.table.table);
        // Assigning a column of NEW requires UPDATE.
        let update = if self.assigned.is_empty() {
            ""
        } else {
            ", UPDATE"
        };
        [
            format!("CREATE USER IF NOT EXISTS {DEFINER} ACCOUNT LOCK"),
            format!("GRANT INSERT ON {} TO {DEFINER}", self.name()),
            format!(
                "GRANT {LOCK_TABLE_PRIVILEGES} ON {} TO {DEFINER}",
                self.lock_table_name()
            ),
            format!("GRANT SELECT, TRIGGER{update} ON {table} TO {DEFINER}"),
        ]
    }

    /// SQL that logs the row images. UUID_SHORT() increases with every call on a server, so it orders changes
    /// across tables.
    fn log_images(&self, event: &str, images: Images) -> String {
        let row = |(op, from): &(&str, &str)| {
            let values = self.columns.iter().map(|c| {
                let name = quote_name(&c.name);
                format!(", {from}.{name}")
            });
            let values: String = values.collect();
            format!("({GID}, seq, '{op}', {RELATIVE} IS TRUE{values})")
        };
        let rows: Vec<String> = images.iter().map(row).collect();
        let end_bypass = self.bypass.as_ref().map(|bypass| bypass.end());
        let insert = format!("INSERT INTO {} VALUES {}; ", self.name(), rows.join(", "));
        let insert = match event {
            "update" => self.unless_skipped(&insert),
            _ => insert,
        };
        format!(
            "IF {GID} IS NOT NULL THEN BEGIN DECLARE seq BIGINT UNSIGNED DEFAULT UUID_SHORT(); {}{}\
             IF {MAY_BULK} THEN {CHECKS_ON}END IF; {insert}END; END IF; ",
            self.refuse(event),
            end_bypass.unwrap_or_default()
        )
    }

    /// SQL that rejects updates which cascade to other rows, since no trigger sees those.
    fn refuse(&self, event: &str) -> String {
        let cascades = self.cascades.iter();
        let cascades = cascades.filter(|c| event == "update" && !c.on_update.is_empty());
        let refused = cascades.map(|cascade| {
            let (when, refusal) = (
                self.changes(&cascade.on_update),
                refuse_cascade(&cascade.key),
            );
            format!("IF {when} THEN {refusal}END IF; ")
        });
        refused.collect()
    }

    /// SQL condition: an update changes one of these columns.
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

/// SQL that fails because the action of this foreign key could not be undone.
pub(super) fn refuse_cascade(key: &str) -> String {
    let key = key.to_string();
    let error = ClientError::from(TransactionError::CascadeNotUndoable { key });
    let (code, text) = (error.code(), quote_string(&error.to_string(), false));
    format!(
        "SIGNAL SQLSTATE '{}' SET MYSQL_ERRNO = {}, MESSAGE_TEXT = {text}; ",
        code.sqlstate, code.number
    )
}
