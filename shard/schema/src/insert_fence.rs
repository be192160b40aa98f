//! Insert fences. A sharded table exists also on the shards that own none of its rows, where no query would
//! find a row that a direct client inserts. A trigger there refuses such inserts.
//!
//! The trigger lets the proxies' accounts and undos pass, so one that outlives its purpose only costs time.

use catalog::{Capability, TableName};
use shard::{ServerConn, ShardError};
use sql::ident::quote_qualified;
use sql::literal::quote_string;

/// The start of a fence's name. It shares the reserved prefix of the undo triggers, which keeps it out of the
/// catalog and out of the clients' reach.
const PREFIX: &str = "shardwright_undo_fence_";
/// A server allows 128 characters.
const MESSAGE: &str =
    "The table was resharded off this server: connect through a Shardwright proxy";

/// Creates the fence of a table. `suffix` makes its name unique in the database.
pub async fn create(
    conn: &mut ServerConn,
    table: &TableName,
    suffix: &str,
) -> Result<(), ShardError> {
    let sql = format!(
        "CREATE TRIGGER {} BEFORE INSERT ON {} FOR EACH ROW IF LOCATE('shardwright_', USER()) <> 1 \
         AND @shardwright_undoing IS NULL THEN \
         SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = '{MESSAGE}'; END IF",
        quote_qualified(&table.database, &format!("{PREFIX}{suffix}")),
        table.quoted()
    );
    conn.run(&sql).await.map(drop)
}

/// Drops the fence of a table, if it has one.
pub async fn drop_from(conn: &mut ServerConn, table: &TableName) -> Result<(), ShardError> {
    if !conn.has(Capability::StoredObjects) {
        return Ok(());
    }
    let sql = format!(
        "SELECT TRIGGER_NAME FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = {} \
         AND EVENT_OBJECT_TABLE = {} AND TRIGGER_NAME LIKE '{PREFIX}%'",
        quote_string(&table.database),
        quote_string(&table.table)
    );
    for name in conn.rows_of(&sql).await?.concat() {
        let name = quote_qualified(&table.database, &name);
        conn.reload_triggers(table).await?;
        conn.run(&format!("DROP TRIGGER IF EXISTS {name}")).await?;
    }
    Ok(())
}
