//! Finds the triggers and routines in which USER() is the proxy's account instead of its client.

use catalog::TableName;
use router::parse::stored_text::lacks_client_name;
use shard::{ServerConn, ShardError};
use sql::literal::quote_string;
use sql::{Flavor, LexMode};

/// Returns such programs of a database, each as its kind and name: `trigger shop.orders_bi`.
pub async fn programs_without(
    conn: &mut ServerConn,
    database: &str,
) -> Result<Vec<String>, ShardError> {
    let quoted = quote_string(database);
    let triggers = format!(
        "SELECT 'TRIGGER', TRIGGER_NAME, ACTION_STATEMENT, SQL_MODE FROM information_schema.TRIGGERS \
         WHERE EVENT_OBJECT_SCHEMA = {quoted} AND LOWER(ACTION_STATEMENT) LIKE '%user%'"
    );
    let routines = format!(
        "SELECT ROUTINE_TYPE, ROUTINE_NAME, ROUTINE_DEFINITION, SQL_MODE FROM information_schema.ROUTINES \
         WHERE ROUTINE_SCHEMA = {quoted} AND LOWER(ROUTINE_DEFINITION) LIKE '%user%'"
    );
    let flavor = Flavor::from_version(&conn.version);
    let mut found = Vec::new();
    for query in [triggers, routines] {
        for row in conn.rows_of(&query).await? {
            let [kind, name, body, sql_mode] = <[String; 4]>::try_from(row).unwrap_or_default();
            if lacks_client_name(&body, LexMode::from_sql_mode(&sql_mode), flavor) {
                let name = TableName::new(database, name);
                found.push(format!("{} {name}", kind.to_lowercase()));
            }
        }
    }
    Ok(found)
}
