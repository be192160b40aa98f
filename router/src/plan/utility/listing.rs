//! Builds queries that make a shard list data supplied by the proxy, so that the client's filter is evaluated
//! with the server's semantics. A `condition` is either empty or starts with ` AND`.

use sql::ident::quote_name;
use sql::literal::quote_string_in;

/// Builds a single-row SELECT from (column name, expression) pairs.
pub fn row(columns: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> String {
    let columns = columns.into_iter();
    let items =
        columns.map(|(name, value)| format!("{} AS {}", value.as_ref(), quote_name(name.as_ref())));
    format!("SELECT {}", Vec::from_iter(items).join(", "))
}

/// Builds a query that returns those of `rows` (each built by [`row`]) that satisfy `condition`.
pub fn filtered(rows: &[String], condition: &str) -> String {
    let rows = rows.join(" UNION ALL ");
    format!("SELECT * FROM ({rows}) AS listed WHERE TRUE{condition}")
}

/// Builds a SHOW DATABASES restricted to information_schema and the `visible` databases; with `None`, to all
/// databases except `mysql`.
pub fn databases(visible: Option<Vec<&str>>, mode: sql::LexMode, condition: &str) -> String {
    let shown = match visible {
        None => "<> 'mysql'".to_string(),
        Some(visible) => {
            let all = ["information_schema"].into_iter().chain(visible);
            let list = Vec::from_iter(all.map(|d| quote_string_in(d, mode)));
            format!("IN ({})", list.join(", "))
        }
    };
    format!("SHOW DATABASES WHERE `Database` {shown}{condition}")
}
