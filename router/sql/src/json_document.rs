//! MySQL's JSON documents on their way to another server. They have decimals, dates and bytes, of which their
//! text makes doubles and strings, and no server gives or takes their binary form. So the text travels with
//! the type of each value, and what the text does not give again is put in its place by an expression.

mod scalar;
mod tree;

use scalar::{Kind, NAMES};
use tree::Tree;

/// The name of each column of an answer that [`selected`] has made.
pub const COLUMN: &str = "__shardwright_json";
/// What the expression for one document may cost, in bytes of a statement.
const COST_MAX: usize = 16 << 20;

/// An expression for the types in a column: of the whole, of all members and of all elements.
pub fn types_of(column: &str) -> String {
    // A column that stands for an expression is no argument for JSON_TABLE by itself (1210).
    types(column, &format!("JSON_TABLE(COALESCE({column})"))
}

/// `table` is the FROM that lists values of the column, up to the path.
fn types(column: &str, table: &str) -> String {
    let names = Vec::from_iter(NAMES.iter().map(|(name, _)| format!("'{name}'"))).join(",");
    let number = |of: &str| format!("FIELD(IFNULL(JSON_TYPE({of}), 'NULL'), {names})");
    let list = |path: &str| {
        format!(
            "IFNULL((SELECT JSON_ARRAYAGG({}) FROM {table}, '{path}' \
             COLUMNS (__shardwright_value JSON PATH '$')) AS __shardwright_values), '')",
            number("__shardwright_value")
        )
    };
    let (whole, members, elements) = (number(column), list("$**.*"), list("$**[*]"));
    format!("CONCAT({whole}, ';', {members}, ';', {elements})")
}

/// The item of a select list that reads a column for [`Document::read`].
pub fn selected(column: &str) -> String {
    with_types(column, &types_of(column))
}

/// The same for a column of a view. It may stand for a subquery, which JSON_TABLE does not take (1210).
pub fn selected_of_view(column: &str) -> String {
    let table = format!(
        "(SELECT {column} AS __shardwright_whole) AS __shardwright_row, JSON_TABLE(__shardwright_whole"
    );
    with_types(column, &types(column, &table))
}

fn with_types(column: &str, types: &str) -> String {
    // CONCAT gives NULL beyond max_allowed_packet.
    let both = format!("IFNULL(CONCAT({types}, ';', {column}), '')");
    format!("IF({column} IS NULL, NULL, {both}) AS {COLUMN}")
}

/// A document as it is given to a server.
#[derive(Debug, PartialEq, Eq)]
pub struct Document<'v> {
    /// The value of a parameter.
    pub text: &'v [u8],
    /// What stands for that parameter.
    pub form: DocumentForm,
}

/// How a server gets a document from its text.
#[derive(Debug, PartialEq, Eq)]
pub enum DocumentForm {
    /// The text says all.
    Text,
    /// By an expression with one `?`.
    Expression {
        /// In ASCII, and the same under every sql_mode.
        sql: String,
        /// Its bytes, and more for what a server needs memory for.
        cost: usize,
    },
    /// Not as it was; says why.
    Inexact(&'static str),
}

impl<'v> Document<'v> {
    /// Reads a value that was [`selected`].
    pub fn read(value: &'v [u8]) -> Self {
        let mut parts = value.splitn(4, |b| *b == b';');
        let [whole, members, elements, text] = [(); 4].map(|()| parts.next().unwrap_or_default());
        let form = match text.is_empty() {
            true => Err("it is longer than max_allowed_packet"),
            false => form_of(text, [whole, members, elements]),
        };
        let form = form.unwrap_or_else(DocumentForm::Inexact);
        Self { text, form }
    }
}

fn kinds(list: &[u8]) -> impl Iterator<Item = Option<Kind>> {
    let numbers = list.split(|b| !b.is_ascii_digit());
    numbers.filter(|n| !n.is_empty()).map(|digits| {
        let number: usize = str::from_utf8(digits).ok()?.parse().ok()?;
        Some(NAMES.get(number.checked_sub(1)?)?.1)
    })
}

fn form_of(text: &[u8], types: [&[u8]; 3]) -> Result<DocumentForm, &'static str> {
    const UNFIT: &str = "the server names other types than its text has";
    let tree = str::from_utf8(text).ok().and_then(Tree::of).ok_or(UNFIT)?;
    let mut lists = types.map(kinds);
    let (mut sql, mut tables_cost) = (String::new(), 0);
    for (n, list) in tree.as_listed() {
        let (kind, value) = (lists[list].next().flatten(), tree.text_of(n));
        let kind = kind.filter(|k| k.fits(value)).ok_or(UNFIT)?;
        if kind.is_given_by(value) {
            continue;
        }
        let exact = kind.expression(value);
        let (exact, cost) = exact.ok_or("it has a value that no expression gives again")?;
        let path = scalar::hex(tree.path_of(n).as_bytes());
        sql += &format!(",_utf8mb4 x'{path}',{exact}");
        tables_cost += cost;
        if sql.len() + tables_cost > COST_MAX {
            return Err("it has too many values that its text does not give again");
        }
    }
    if lists.iter_mut().any(|list| list.next().is_some()) {
        return Err(UNFIT);
    }
    Ok(match sql.is_empty() {
        true => DocumentForm::Text,
        false => DocumentForm::Expression {
            cost: sql.len() + tables_cost,
            sql: format!("JSON_REPLACE(CAST(? AS JSON){sql})"),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `types` has names for the numbers that a server sends.
    fn form(types: &str, text: &str) -> DocumentForm {
        let number = |name: &str| NAMES.iter().position(|n| n.0 == name).map_or(0, |n| n + 1);
        let list = |list: &str| {
            let names = list.split(',').filter(|n| !n.is_empty());
            format!("{:?}", Vec::from_iter(names.map(number)))
        };
        let types = Vec::from_iter(types.split(';').map(list)).join(";");
        Document::read(format!("{types};{text}").as_bytes()).form
    }

    #[test]
    fn only_what_the_text_does_not_give_is_replaced() {
        let text = r#"{"a": [1.5, {"c": 2}], "b": "x;\"]"}"#;
        let plain = form("OBJECT;ARRAY,STRING,INTEGER;DOUBLE,OBJECT", text);
        assert_eq!(plain, DocumentForm::Text);
        let typed = form("OBJECT;ARRAY,STRING,DECIMAL;DOUBLE,OBJECT", text);
        let path = scalar::hex(br#"$."a"[1]."c""#);
        let wanted = format!("JSON_REPLACE(CAST(? AS JSON),_utf8mb4 x'{path}',2.)");
        assert!(matches!(typed, DocumentForm::Expression { sql, .. } if sql == wanted));
    }

    #[test]
    fn what_does_not_fit_is_never_taken_for_exact() {
        let many = format!("[{}]", ["\"base64:type252:\""; 2000].join(", "));
        for (types, text) in [
            ("ARRAY;;", "[1]"),
            ("ARRAY;;INTEGER,INTEGER", "[1]"),
            ("ARRAY;;STRING", "[1]"),
            ("ARRAY;;NEW", "[1]"),
            ("ARRAY;;INTEGER", "[1"),
            ("DATE;;", r#""1'), (2""#),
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
