//! Exact copying of MySQL JSON documents between servers. Documents can contain decimals, dates and binary
//! values, which their text form turns into doubles and strings, and servers neither send nor accept the
//! binary format. So the text is read with the type of each value, and an expression restores the values that
//! do not round-trip.

mod scalar;
mod tree;

use crate::literal::hex_utf8;
use scalar::{Kind, TYPE_NAMES};
use tree::Tree;

/// The alias of every result column produced by [`select_item`].
pub const COLUMN: &str = "__shardwright_json";
/// Maximum cost of the expression for one document, in statement bytes.
const COST_MAX: usize = 16 << 20;

/// Builds an expression that lists the JSON types in a column: of the root, all members and all elements.
pub fn types_of(column: &str) -> String {
    // JSON_TABLE rejects a bare column that is an alias for an expression (error 1210).
    types(column, &format!("JSON_TABLE(COALESCE({column})"))
}

/// Builds the type list expression. `table` is the FROM clause that enumerates the values, up to the path.
fn types(column: &str, table: &str) -> String {
    let names = Vec::from_iter(TYPE_NAMES.iter().map(|(name, _)| format!("'{name}'"))).join(",");
    let number = |of: &str| format!("FIELD(IFNULL(JSON_TYPE({of}), 'NULL'), {names})");
    let list = |path: &str| {
        format!(
            "IFNULL((SELECT JSON_ARRAYAGG({}) FROM {table}, '{path}' \
             COLUMNS (__shardwright_value JSON PATH '$')) AS __shardwright_values), '')",
            number("__shardwright_value")
        )
    };
    let root = number(column);
    let members = list("$**.*");
    let elements = list("$**[*]");
    format!("CONCAT({root}, ';', {members}, ';', {elements})")
}

/// Builds the select list item that reads a JSON column in the format that [`Document::read`] expects.
pub fn select_item(column: &str) -> String {
    with_types(column, &types_of(column))
}

/// Like [`select_item`] for a view column. That may be a subquery, which JSON_TABLE rejects (error 1210).
pub fn view_select_item(column: &str) -> String {
    let table = format!(
        "(SELECT {column} AS __shardwright_whole) AS __shardwright_row, JSON_TABLE(__shardwright_whole"
    );
    with_types(column, &types(column, &table))
}

fn with_types(column: &str, types: &str) -> String {
    // CONCAT returns NULL if its result exceeds max_allowed_packet.
    let both = format!("IFNULL(CONCAT({types}, ';', {column}), '')");
    format!("IF({column} IS NULL, NULL, {both}) AS {COLUMN}")
}

/// A JSON document prepared for writing to a server.
#[derive(Debug, PartialEq, Eq)]
pub struct Document<'v> {
    /// The document text, to be bound as a parameter.
    pub text: &'v [u8],
    /// How the parameter appears in the statement.
    pub form: DocumentForm,
}

/// How a server reconstructs a document from its text.
#[derive(Debug, PartialEq, Eq)]
pub enum DocumentForm {
    /// The text alone is exact.
    Text,
    /// An expression with one `?` restores the types.
    Expression {
        /// The expression. It is ASCII and means the same under every sql_mode.
        sql: String,
        /// The expression's length in bytes, plus an allowance for the server memory that it needs.
        cost: usize,
    },
    /// The document cannot be reconstructed exactly, for the given reason.
    Inexact(&'static str),
}

impl<'v> Document<'v> {
    /// Parses a value returned by [`select_item`].
    pub fn read(value: &'v [u8]) -> Self {
        let mut parts = value.splitn(4, |b| *b == b';');
        let [root, members, elements, text] = [(); 4].map(|()| parts.next().unwrap_or_default());
        let form = if text.is_empty() {
            Err("it is longer than max_allowed_packet")
        } else {
            form_of(text, [root, members, elements])
        };
        let form = form.unwrap_or_else(DocumentForm::Inexact);
        Self { text, form }
    }
}

fn kinds(list: &[u8]) -> impl Iterator<Item = Option<Kind>> {
    let numbers = list.split(|b| !b.is_ascii_digit());
    numbers.filter(|n| !n.is_empty()).map(|digits| {
        let number: usize = str::from_utf8(digits).ok()?.parse().ok()?;
        Some(TYPE_NAMES.get(number.checked_sub(1)?)?.1)
    })
}

fn form_of(text: &[u8], types: [&[u8]; 3]) -> Result<DocumentForm, &'static str> {
    const TYPE_MISMATCH: &str = "the value types reported by the server do not match its text";
    let tree = str::from_utf8(text)
        .ok()
        .and_then(Tree::of)
        .ok_or(TYPE_MISMATCH)?;
    let mut lists = types.map(kinds);
    let mut sql = String::new();
    let mut tables_cost = 0;
    for (n, list) in tree.in_wildcard_order() {
        let kind = lists[list].next().flatten();
        let value = tree.text_of(n);
        let kind = kind
            .filter(|k| k.matches_text(value))
            .ok_or(TYPE_MISMATCH)?;
        if kind.round_trips(value) {
            continue;
        }
        let exact = kind.expression(value);
        let (exact, cost) =
            exact.ok_or("it contains a value that no SQL expression can reproduce")?;
        let path = hex_utf8(tree.path_of(n).as_bytes());
        sql += &format!(",{path},{exact}");
        tables_cost += cost;
        if sql.len() + tables_cost > COST_MAX {
            return Err("it contains too many values that lose their type as text");
        }
    }
    if lists.iter_mut().any(|list| list.next().is_some()) {
        return Err(TYPE_MISMATCH);
    }
    Ok(if sql.is_empty() {
        DocumentForm::Text
    } else {
        DocumentForm::Expression {
            cost: sql.len() + tables_cost,
            sql: format!("JSON_REPLACE(CAST(? AS JSON){sql})"),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the form of a document. `types` uses type names in place of the numbers that a server sends.
    fn form(types: &str, text: &str) -> DocumentForm {
        let number = |name: &str| {
            TYPE_NAMES
                .iter()
                .position(|n| n.0 == name)
                .map_or(0, |n| n + 1)
        };
        let list = |list: &str| {
            let names = list.split(',').filter(|n| !n.is_empty());
            format!("{:?}", Vec::from_iter(names.map(number)))
        };
        let types = Vec::from_iter(types.split(';').map(list)).join(";");
        Document::read(format!("{types};{text}").as_bytes()).form
    }

    #[test]
    fn only_values_that_do_not_round_trip_are_replaced() {
        let text = r#"{"a": [1.5, {"c": 2}], "b": "x;\"]"}"#;
        let plain = form("OBJECT;ARRAY,STRING,INTEGER;DOUBLE,OBJECT", text);
        assert_eq!(plain, DocumentForm::Text);
        let typed = form("OBJECT;ARRAY,STRING,DECIMAL;DOUBLE,OBJECT", text);
        let path = hex_utf8(br#"$."a"[1]."c""#);
        let wanted = format!("JSON_REPLACE(CAST(? AS JSON),{path},2.)");
        assert!(matches!(typed, DocumentForm::Expression { sql, .. } if sql == wanted));
    }

    #[test]
    fn mismatched_documents_are_inexact() {
        let many = format!("[{}]", ["\"base64:type252:\""; 2000].join(", "));
        for (types, text) in [
            ("ARRAY;;", "[1]"),
            ("ARRAY;;INTEGER,INTEGER", "[1]"),
            ("ARRAY;;STRING", "[1]"),
            ("ARRAY;;NEW", "[1]"),
            ("ARRAY;;INTEGER", "[1"),
            ("DATE;;", r#""1'), (2""#),
            ("TIME;;", r#""-32:00:00.000000""#),
            ("OPAQUE;;", r#""base64:type13:AA==""#),
            ("TIMESTAMP;;", r#""0000-00-00 00:00:00.000000""#),
            (&format!("ARRAY;;{}", "BLOB,".repeat(2000)), &many),
            ("STRING;;", ""),
        ] {
            let form = form(types, text);
            assert!(matches!(form, DocumentForm::Inexact(_)), "{text}");
        }
    }
}
