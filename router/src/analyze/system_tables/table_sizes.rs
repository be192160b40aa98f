//! Sizes in information_schema.TABLES and PARTITIONS. A shard knows only its part of a sharded table, so
//! queries that show sizes are rewritten to read a derived table with the totals across all shards.

use crate::parse::tokens::is_word;
use catalog::TableName;
use sql::ident::name_of;
use sql::{Op, Token, TokenKind};
use std::collections::BTreeMap;
use std::fmt::Write;

/// The size columns, as named in information_schema.TABLES and in SHOW TABLE STATUS.
pub const SIZE_COLUMNS: [(&str, &str); 4] = [
    ("TABLE_ROWS", "Rows"),
    ("DATA_LENGTH", "Data_length"),
    ("INDEX_LENGTH", "Index_length"),
    ("DATA_FREE", "Data_free"),
];

/// The information_schema tables that have the size columns, each with the SQL expression for
/// [`SizedObject::partition`] of its rows.
const SIZE_TABLES: [(&str, &str); 2] = [
    ("TABLES", "''"),
    (
        "PARTITIONS",
        "HEX(CONCAT_WS('/', PARTITION_NAME, SUBPARTITION_NAME))",
    ),
];

/// A table, or one of its partitions by PARTITION BY.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SizedObject {
    /// The table.
    pub table: TableName,
    /// The value of [`partition_expression`]; empty for a whole table.
    pub partition: String,
}

/// Totals across all shards, in the order of [`SIZE_COLUMNS`].
pub type TotalSizes = BTreeMap<SizedObject, [u64; SIZE_COLUMNS.len()]>;

/// Returns the SQL expression that tells apart the rows about one table in an information_schema table;
/// `None` if that has no sizes.
pub fn partition_expression(schema_table: &str) -> Option<&'static str> {
    let found = SIZE_TABLES.iter().find(|(name, _)| *name == schema_table);
    found.map(|(_, expression)| *expression)
}

/// True if a query may show a size: it names a size column, or has a `*` outside of `COUNT(*)`.
pub(crate) fn may_be_shown(text: &[u8], tokens: &[Token]) -> bool {
    let is_size = |name: String| SIZE_COLUMNS.iter().any(|c| name.eq_ignore_ascii_case(c.0));
    has_star(text, tokens) || tokens.iter().filter_map(|t| name_of(text, *t)).any(is_size)
}

/// True if a query selects all columns of a table.
pub(crate) fn has_star(text: &[u8], tokens: &[Token]) -> bool {
    let is = |t: &Token, op| t.kind == TokenKind::Op(op);
    let pairs = tokens.windows(2);
    // `EXISTS (SELECT *` returns no columns.
    let exists = tokens
        .windows(4)
        .filter(|w| is_word(text, w[0], b"EXISTS") && is(&w[3], Op::Star));
    pairs
        .filter(|p| is(&p[1], Op::Star) && !is(&p[0], Op::LParen) && !is(&p[0], Op::RParen))
        .count()
        > exists.count()
}

/// Builds the expression for one size column. Names are compared as bytes, so that case matters and the
/// client's character set does not.
pub(crate) fn total(size: usize, partition: &str, totals: &TotalSizes) -> String {
    let mut out =
        format!("CAST(CASE CONCAT(HEX(TABLE_SCHEMA), '00', HEX(TABLE_NAME), '00', {partition})");
    for (SizedObject { table, partition }, sizes) in totals {
        let hex = hex::encode_upper(format!("{}\0{}", table.database, table.table));
        let _ = write!(out, " WHEN '{hex}00{partition}' THEN {}", sizes[size]);
    }
    format!("{out} ELSE {} END AS UNSIGNED)", SIZE_COLUMNS[size].0)
}
