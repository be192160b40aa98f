//! Checks whether a PostgreSQL shard can hold a table.

use catalog::TableName;
use errors::PostgresError;

/// Returns the table that the adapter makes of a definition, as SHOW CREATE TABLE prints it after the name.
///
/// # Errors
/// Names the first column, key or option that PostgreSQL cannot represent exactly.
pub fn adapted_definition(
    name: &TableName,
    body: &str,
) -> Result<postgres_sql::PgTable, PostgresError> {
    postgres_sql::PgTable::parse(name, body).map_err(|why| PostgresError::NotOnPostgres {
        what: why.to_string(),
    })
}
