//! Queries by which a shard's server lists what the proxy knows, so that a client's conditions mean what they
//! mean there. A `condition` is empty, or begins with ` AND`.

use sql::ident::{quote_name, quote_string};

/// A query that gives one row: the names of its columns, each with an expression.
pub fn row(columns: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> String {
    let columns = columns.into_iter();
    let items =
        columns.map(|(name, value)| format!("{} AS {}", value.as_ref(), quote_name(name.as_ref())));
    format!("SELECT {}", Vec::from_iter(items).join(", "))
}

/// Those of such rows that satisfy a condition.
pub fn filtered(rows: &[String], condition: &str) -> String {
    let rows = rows.join(" UNION ALL ");
    format!("SELECT * FROM ({rows}) AS listed WHERE TRUE{condition}")
}

/// SHOW DATABASES for information_schema and the `visible` ones, or else for all but mysql. `raw` is
/// NO_BACKSLASH_ESCAPES.
pub fn databases(visible: Option<Vec<&str>>, raw: bool, condition: &str) -> String {
    let shown = match visible {
        None => "<> 'mysql'".to_string(),
        Some(visible) => {
            let all = ["information_schema"].into_iter().chain(visible);
            let list = Vec::from_iter(all.map(|d| quote_string(d, raw)));
            format!("IN ({})", list.join(", "))
        }
    };
    format!("SHOW DATABASES WHERE `Database` {shown}{condition}")
}
