//! A row of an account table, before it becomes part of a query.

/// Column names with their values as text.
pub(super) type Row = Vec<(String, String)>;

/// Builds a row from column names and values.
pub(super) fn row(columns: &[(&str, &str)]) -> Row {
    columns
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect()
}
