//! Reads a serving table's definition and derives that of its shadow table.

use crate::ReshardError;
use crate::model::moving_table::MovingTable;
use catalog::TableName;
use router::parse::tokens::is_word;
use schema::foreign_key::without_foreign_keys;
use shard::ServerConn;
use sql::ident::quote_name;
use sql::{Flavor, LexMode, Lexed};

/// Describes a table feature that a shadow table cannot reproduce, as a phrase that follows the table name.
pub(crate) fn unsupported_feature(create: &str, flavor: Flavor) -> Option<&'static str> {
    let lexed = Lexed::new(create.as_bytes(), LexMode::default(), flavor).ok()?;
    let has = |word: &[u8]| {
        let mut tokens = lexed.tokens.iter();
        tokens.any(|t| is_word(create.as_bytes(), *t, word))
    };
    if has(b"VERSIONING") {
        return Some(
            "is system-versioned, and its history would be lost: drop the versioning first",
        );
    }
    if has(b"PERIOD") {
        return Some("has a period, which cannot be copied row by row: drop it first");
    }
    has(b"nextval").then_some(
        "has a DEFAULT from a sequence, which exists on only one shard: remove the DEFAULT first",
    )
}

/// Returns `SHOW CREATE TABLE`, completed with the details that it omits.
pub(crate) async fn exact_definition(
    conn: &mut ServerConn,
    name: &TableName,
) -> Result<String, ReshardError> {
    let read = schema::exact_definition::definition(conn, name).await;
    read.map_err(|e| ReshardError::from(e).with_context(&format!("the exact definition of {name}")))
}

/// Builds the `CREATE TABLE` of the shadow table from the serving table on a shard.
pub(crate) async fn shadow_definition(
    conn: &mut ServerConn,
    table: &MovingTable,
) -> Result<String, ReshardError> {
    let create = exact_definition(conn, &table.name).await?;
    let name = format!("CREATE TABLE {} ", quote_name(&table.name.table));
    let rest = create.strip_prefix(&name);
    let rest =
        rest.ok_or_else(|| ReshardError::new(format!("{} is not a base table", table.name)))?;
    let own = without_foreign_keys(rest).ok_or_else(|| {
        let text = format!("the definition of {} could not be read", table.name);
        ReshardError::new(text)
    })?;
    Ok(format!("CREATE TABLE {} {own}", table.shadow_sql()))
}
