//! Reads, creates and drops triggers on a shard. Queries name their table, or the server would open all.

use super::name;
use super::triggers::UndoTrigger;
use catalog::TableName;
use errors::number::{ER_TRG_ALREADY_EXISTS, ER_TRG_DOES_NOT_EXIST};
use shard::{ServerConn, ShardError};
use sql::ident::quote_qualified;
use sql::literal::quote_string;

/// A trigger on a shard, of the undo log or of a user.
#[derive(Debug)]
pub(super) struct ExistingTrigger {
    pub(super) on: TableName,
    pub(super) name: String,
    when: String,
    label: String,
}

impl ExistingTrigger {
    /// Returns the triggers on these tables, in firing order.
    pub(super) async fn read(
        conn: &mut ServerConn,
        tables: impl IntoIterator<Item = &TableName>,
    ) -> Result<Vec<ExistingTrigger>, ShardError> {
        let mut found = Vec::new();
        for table in tables {
            let sql = format!(
                "SELECT TRIGGER_NAME, CONCAT(ACTION_TIMING, ' ', EVENT_MANIPULATION), \
                 SUBSTRING_INDEX(LEFT(ACTION_STATEMENT, 20), ':', 1) FROM information_schema.TRIGGERS \
                 WHERE EVENT_OBJECT_SCHEMA = {} AND EVENT_OBJECT_TABLE = {} ORDER BY ACTION_ORDER",
                quote_string(&table.database),
                quote_string(&table.table)
            );
            for row in conn.rows_of(&sql).await? {
                let [name, when, label] = <[String; 3]>::try_from(row).unwrap_or_default();
                let on = table.clone();
                found.push(ExistingTrigger {
                    on,
                    name,
                    when,
                    label,
                });
            }
        }
        Ok(found)
    }

    pub(super) fn is_current(&self, wanted: &UndoTrigger) -> bool {
        self.name == wanted.name && self.on == wanted.on && self.label == wanted.label()
    }
}

/// Creates or replaces a trigger. An AFTER trigger precedes the user's: if one of those fails and a handler
/// ignores the error, the row stays changed and later triggers do not fire.
pub(super) async fn create(
    conn: &mut ServerConn,
    trigger: &UndoTrigger,
    existing: &[ExistingTrigger],
) -> Result<(), ShardError> {
    /// The name is in use on another table, which once had this table's name.
    const ON_OTHER_TABLE: [u16; 2] = [ER_TRG_ALREADY_EXISTS, ER_TRG_DOES_NOT_EXIST];
    let is_later = |other: &&ExistingTrigger| {
        other.on == trigger.on
            && other.when == trigger.when
            && other.when.starts_with("AFTER")
            && !name::is_undo_trigger(&other.name)
    };
    let sql = trigger.create(
        existing
            .iter()
            .find(is_later)
            .map(|other| other.name.as_str()),
    );
    match conn.run_write(&sql).await {
        Err(ShardError::Server { err, .. }) if ON_OTHER_TABLE.contains(&err.code) => {
            let name = TableName::new(&trigger.on.database, &trigger.name);
            conn.reload_triggers_beside(&name).await?;
            remove(conn, &trigger.on, &trigger.name).await?;
            conn.run_write(&sql).await.map(drop)
        }
        other => other.map(drop),
    }
}

pub(super) async fn remove(
    conn: &mut ServerConn,
    on: &TableName,
    name: &str,
) -> Result<(), ShardError> {
    conn.reload_triggers(on).await?;
    let sql = format!(
        "DROP TRIGGER IF EXISTS {}",
        quote_qualified(&on.database, name)
    );
    conn.run_write(&sql).await.map(drop)
}
