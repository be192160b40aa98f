//! Records on a server what a restore has done there, so that a repeated one continues.
//!
//! The journal's database also marks the server: a restore may clear one that has it.

use crate::error::BackupError;
use errors::number::ER_DUP_ENTRY;
use instance::{InstanceConn, InstanceError};
use mysql_async::prelude::Queryable;
use sql::literal::quote_string;
use std::collections::BTreeMap;

/// The quoted name of the database.
pub(super) const DATABASE: &str = "`shardwright_restore`";
const TABLE: &str = "`shardwright_restore`.journal";

/// What an entry says. Each has a name and a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EntryKind {
    /// The server had the named account of its own.
    OwnAccount,
    /// The named global variable had the value in the text.
    Global,
    /// The base copy with the named first file has got to the stage in the text.
    Stage,
    /// The rows of the named file are loaded.
    RowFile,
    /// The named table lacks indexes of the definition in the text.
    DeferredIndexes,
    /// The named object was not restored in full, for the reason in the text.
    Skipped,
}

impl EntryKind {
    fn stored(self) -> &'static str {
        match self {
            Self::OwnAccount => "'own account'",
            Self::Global => "'global'",
            Self::Stage => "'stage'",
            Self::RowFile => "'row file'",
            Self::DeferredIndexes => "'deferred indexes'",
            Self::Skipped => "'skipped'",
        }
    }
}

pub(super) async fn create(conn: &mut InstanceConn) -> Result<(), InstanceError> {
    let database = format!("CREATE DATABASE IF NOT EXISTS {DATABASE} CHARACTER SET utf8mb4");
    conn.run(&database).await?;
    let table = format!(
        "CREATE TABLE IF NOT EXISTS {TABLE} (kind VARBINARY(20), name VARBINARY(700), \
         text MEDIUMBLOB NOT NULL, PRIMARY KEY (kind, name)) ENGINE = InnoDB"
    );
    conn.run(&table).await
}

/// Returns the text of each entry of a kind, by name.
pub(super) async fn read(
    conn: &mut InstanceConn,
    kind: EntryKind,
) -> Result<BTreeMap<String, String>, BackupError> {
    let sql = format!(
        "SELECT name, text FROM {TABLE} WHERE kind = {}",
        kind.stored()
    );
    let entries: Vec<(String, String)> = conn.conn.query(sql).await?;
    Ok(entries.into_iter().collect())
}

/// Adds or replaces entries, all or none.
pub(super) async fn write(
    conn: &mut InstanceConn,
    kind: EntryKind,
    entries: &BTreeMap<String, String>,
) -> Result<(), InstanceError> {
    if entries.is_empty() {
        return Ok(());
    }
    let rows = Vec::from_iter(entries.iter().map(|(name, text)| row(kind, name, text)));
    let sql = format!("REPLACE INTO {TABLE} VALUES {}", rows.join(", "));
    conn.run(&sql).await
}

/// Adds a file's entry in the open transaction; false if it has one. This waits for the transaction of an
/// earlier attempt whose outcome is not known yet.
pub(super) async fn claim_row_file(
    conn: &mut InstanceConn,
    path: &str,
) -> Result<bool, InstanceError> {
    let sql = format!(
        "INSERT INTO {TABLE} VALUES {}",
        row(EntryKind::RowFile, path, "")
    );
    match conn.run(&sql).await {
        Err(error) if error.code() == Some(ER_DUP_ENTRY) => Ok(false),
        inserted => inserted.map(|()| true),
    }
}

/// Deletes all entries but those about the server as it was before any restore.
pub(super) async fn forget_progress(conn: &mut InstanceConn) -> Result<(), InstanceError> {
    let kept = [EntryKind::OwnAccount, EntryKind::Global].map(EntryKind::stored);
    let sql = format!(
        "DELETE FROM {TABLE} WHERE kind NOT IN ({})",
        kept.join(", ")
    );
    conn.run(&sql).await
}

fn row(kind: EntryKind, name: &str, text: &str) -> String {
    format!(
        "({}, {}, {})",
        kind.stored(),
        quote_string(name),
        quote_string(text)
    )
}
