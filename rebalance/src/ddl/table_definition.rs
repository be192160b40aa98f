//! Reads a serving table's definition and derives that of its shadow table.

use crate::ReshardError;
use crate::model::moving_table::MovingTable;
use catalog::TableName;
use schema::foreign_key::without_foreign_keys;
use schema::show_create::body_of;
use shard::ServerConn;
use sql::Flavor;
use sql::shown_table::ShownTable;

/// Describes a table feature that a shadow table cannot reproduce, as a phrase that follows the table name.
pub(crate) fn unsupported_feature(create: &str, flavor: Flavor) -> Option<&'static str> {
    let shown = ShownTable::parse(create, flavor)?;
    if shown.is_versioned() {
        return Some(
            "is system-versioned, and its history would be lost: drop the versioning first",
        );
    }
    if shown.has_period() {
        return Some("has a period, which cannot be copied row by row: drop it first");
    }
    let uses_sequence = shown
        .columns()
        .any(|column| shown.has_word(column, "nextval"));
    uses_sequence.then_some(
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
    let rest = body_of(&create, &table.name.table)
        .ok_or_else(|| ReshardError::new(format!("{} is not a base table", table.name)))?;
    let own = without_foreign_keys(rest).ok_or_else(|| {
        let text = format!("the definition of {} could not be read", table.name);
        ReshardError::new(text)
    })?;
    Ok(format!("CREATE TABLE {} {own}", table.shadow_sql()))
}
