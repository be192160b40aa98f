//! Detects point lookups by a whole unique key and bounds the size of the returned row.

use super::{OneTable, equalities};
use catalog::column_type::TypeParts;
use catalog::definition::Column;
use catalog::{SameName, Table};
use sql::ident::name_of;
use sql::lexer::{Op, Token, TokenKind};

/// The largest row, in bytes, that counts as small.
const ROW_BYTES_MAX: usize = 16 * 1024;
/// The maximum number of bytes per character.
const CHARACTER_BYTES: usize = 4;
/// The maximum length of a non-string value in text form, in bytes.
const VALUE_BYTES: usize = 80;

/// True if the read finds at most one row by an index, and that row is small.
pub(super) fn finds_one_small_row(table: &Table, read: &OneTable<'_>, text: &[u8]) -> bool {
    let equal = equalities(text, read.condition);
    if !table.definition.has_column_types() {
        // An AUTO_INCREMENT column leads an index, and its IDs come from a single generator.
        let generated = table.auto_increment.as_ref();
        return generated.is_some_and(|a| is_given(table, &equal, &a.column));
    }
    has_whole_key(table, &equal)
        && row_bytes(table, read.list, text).is_some_and(|n| n <= ROW_BYTES_MAX)
}

/// True if the equalities cover a whole unique key.
pub(super) fn has_whole_key(table: &Table, equal: &[(String, Token)]) -> bool {
    table.definition.unique_keys.iter().any(|k| {
        let whole = k.partial.is_empty() && !k.columns.is_empty();
        whole && k.columns.iter().all(|c| is_given(table, equal, c))
    })
}

fn is_given(table: &Table, equal: &[(String, Token)], column: &str) -> bool {
    let value = equal.iter().find(|(name, _)| name.is_name(column));
    value.is_some_and(|(_, value)| uses_index(table.definition.column(column), *value))
}

/// False for a string column compared with a number, which is converted in every row.
fn uses_index(column: Option<&Column>, value: Token) -> bool {
    !(value.is_number() && column.is_some_and(|c| !c.collation.is_empty()))
}

/// The maximum size of a result row in bytes; `None` if it is unbounded or unknown.
fn row_bytes(table: &Table, list: &[Token], text: &[u8]) -> Option<usize> {
    // Function calls, and values whose length differs between executions.
    let may_grow = |t: &Token| {
        let long = matches!(t.kind, TokenKind::Str | TokenKind::Hex | TokenKind::Param);
        long || t.kind == TokenKind::Op(Op::LParen)
    };
    if list.iter().any(may_grow) {
        return None;
    }
    let all = list.iter().any(|t| t.kind == TokenKind::Op(Op::Star));
    let named = |c: &&Column| {
        let mut names = list.iter().filter_map(|t| name_of(text, *t));
        all || names.any(|n| n.is_name(&c.name))
    };
    let columns = table.definition.columns.iter().filter(named);
    columns.map(value_bytes).sum()
}

fn value_bytes(column: &Column) -> Option<usize> {
    let length = || TypeParts::of(column).first.map(|n| n as usize);
    match column.base_type() {
        "char" | "varchar" => length().map(|n| n * CHARACTER_BYTES),
        "binary" | "varbinary" => length(),
        "tinytext" | "tinyblob" => Some(255 * CHARACTER_BYTES),
        // The value is one member or all of them.
        "enum" | "set" => Some(column.data_type.len() * CHARACTER_BYTES),
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "float"
        | "double" | "bit" | "date" | "datetime" | "timestamp" | "time" | "year" | "uuid"
        | "inet4" | "inet6" => Some(VALUE_BYTES),
        _ => None,
    }
}
