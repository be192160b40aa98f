//! Triggers whose every word is known are made again where their table gets a copy.

use catalog::TableName;
use catalog::definition::{OfRow, Trigger};
use shard::account::Definer;
use shard::{ServerConn, ShardError};
use sql::ident::{quote_name, quote_string};

/// Brings those of a table on one server to the wanted ones, in their order. Whoever follows the server's
/// log knows these changes by the note. The connection's sql_mode and collation stay as they are.
///
/// # Errors
/// The server's; then some may be missing.
pub async fn bring(
    conn: &mut ServerConn,
    table: &TableName,
    wanted: &[Trigger],
    note: &str,
) -> Result<(), ShardError> {
    let there = names(conn, table).await?;
    if there.iter().eq(wanted.iter().map(|t| &t.name)) {
        return Ok(());
    }
    let database = quote_name(&table.database);
    // One that is made later runs later.
    for name in &there {
        let name = quote_name(name);
        let sql = format!("DROP TRIGGER IF EXISTS /* {note} */ {database}.{name}");
        conn.run(&sql).await?;
    }
    let with_text = wanted.iter().filter_map(|t| Some((t, t.of_row.as_ref()?)));
    let mut new: Vec<(&Trigger, &OfRow)> = with_text.collect();
    new.sort_by_key(|(_, of_row)| of_row.order);
    if new.is_empty() {
        return Ok(());
    }
    conn.run("SET @shardwright_mode = @@sql_mode, @shardwright_collation = @@collation_connection")
        .await?;
    for (t, of_row) in new {
        let settings = format!(
            "SET SESSION sql_mode = {}, collation_connection = {}",
            quote_string(&of_row.sql_mode, false),
            quote_string(&of_row.collation, false)
        );
        conn.run(&settings).await?;
        let definer = definer_of(of_row).map_or("CURRENT_USER".to_string(), |d| d.to_string());
        let sql = format!(
            "CREATE /* {note} */ DEFINER = {definer} TRIGGER {database}.{} {} ON {database}.{} FOR EACH \
             ROW {}",
            quote_name(&t.name),
            t.event,
            quote_name(&table.table),
            of_row.body
        );
        conn.run(&sql).await?;
    }
    let back =
        "SET SESSION sql_mode = @shardwright_mode, collation_connection = @shardwright_collation";
    conn.run(back).await.map(drop)
}

/// Those of a table but for the proxies' own, by name.
pub async fn names(conn: &mut ServerConn, table: &TableName) -> Result<Vec<String>, ShardError> {
    let sql = format!(
        "SELECT TRIGGER_NAME FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = {} \
         AND EVENT_OBJECT_TABLE = {} AND TRIGGER_NAME NOT LIKE 'shardwright\\_undo\\_%' \
         ORDER BY TRIGGER_NAME",
        quote_string(&table.database, false),
        quote_string(&table.table, false)
    );
    let answer = conn.run(&sql).await?;
    let rows = answer.text_rows().map_err(|e| conn.broken(e))?;
    Ok(rows.into_iter().flatten().collect())
}

/// The user of the cluster who defined a trigger; `None` for an account that only its server knew. Since it
/// does nothing but what its text says, it does not matter then whose rights it has.
pub fn definer_of(of_row: &OfRow) -> Option<Definer> {
    Definer::read(&of_row.definer)
}
