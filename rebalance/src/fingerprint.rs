//! By what two copies of a row are compared, on servers of one kind and of two.

use catalog::definition::{Column, TableDefinition, UniqueKey};
use catalog::guest::Translation;
use catalog::reshard::Moved;
use schema::translate::has_other_collation;
use sql::ident::quote_name;
use sql::json_document;
use std::sync::Arc;

/// A table on its way from one kind of server to the other.
#[derive(Debug, Clone)]
pub(crate) struct Crossing {
    pub translation: Arc<Translation>,
    /// Rows go back to where the table was.
    is_back: bool,
    /// Rows that differ in a unique key where they serve may be equal in it where they go.
    pub may_collide: bool,
}

impl Crossing {
    pub(crate) fn of(moved: &Moved, is_back: bool) -> Option<Crossing> {
        let translation = moved.translation.clone()?;
        let (before, after) = (&translation.before, &translation.after);
        let differs = |name: &String| {
            let both = before.column(name).zip(after.column(name));
            both.is_none_or(|(b, a)| b.generated.is_some() || has_other_collation(b, a))
        };
        let may_differ = |k: &UniqueKey| !k.partial.is_empty() || k.columns.iter().any(differs);
        let may_collide = before.unique_keys.iter().any(may_differ);
        Some(Crossing {
            translation,
            is_back,
            may_collide,
        })
    }

    /// What stands for a column on both kinds; `None` if it is not compared.
    fn part(&self, c: &Column) -> Option<String> {
        let name = quote_name(&c.name);
        // A new copy shows that both servers compute the same. The old one computes as it always did, but
        // without the writer's time zone; from a document it does so after MySQL has put that in order.
        let has_json = || {
            self.translation
                .before
                .columns
                .iter()
                .any(|c| c.base_type() == "json")
        };
        if c.generated.is_some() && self.is_back && (!is_computed(c) || has_json()) {
            return None;
        }
        let next = self.translation.definition(!self.is_back).column(&c.name);
        if c.base_type() != "json" && next.is_some_and(|n| n.base_type() == "json") {
            // MySQL stores the document and not its text, as it would have for the client who wrote it.
            return Some(format!("{name} IS NULL"));
        }
        Some(match c.base_type() {
            "float" | "double" => format!("IFNULL({}, 'null')", floating(&name)),
            _ => part(c),
        })
    }
}

/// True if a server computes it when the row is written, by the settings of that session.
fn is_computed(c: &Column) -> bool {
    c.generated.as_ref().is_some_and(|g| g.stored)
}

/// The stored generated columns, quoted.
pub(crate) fn computed(table: &TableDefinition) -> Vec<String> {
    let columns = table.columns.iter().filter(|c| is_computed(c));
    columns.map(|c| quote_name(&c.name)).collect()
}

/// A floating-point number to its last bit.
fn floating(name: &str) -> String {
    // Its text may lack digits: FLOAT and DOUBLE(M,D) show fewer, and MySQL cuts that of an expression to 22
    // characters. Division by a power of two is exact, and leaves a short one. The 0.3 keeps round numbers
    // away from where logarithms of two servers could be rounded to different sides.
    let number = format!("({name} + 0e0)");
    let power = format!("GREATEST(FLOOR(LOG2(ABS({number})) - 0.3), -1074)");
    let power = format!("CAST({power} AS SIGNED)");
    let exact = format!("CONCAT({power}, ':', {number} / POW(2, {power}))");
    format!("IF({number} = 0, '0', {exact})")
}

fn part(c: &Column) -> String {
    let name = quote_name(&c.name);
    let value = match c.base_type() {
        // As text it would lose digits.
        "float" => format!("{name} + 0e0"),
        "double" => floating(&name),
        // Two values may have one text.
        "enum" | "set" => format!("CAST({name} AS BINARY), CAST({name} AS UNSIGNED)"),
        // Together they could be longer than max_allowed_packet, which makes NULL of everything.
        long if ["text", "blob", "json"].iter().any(|t| long.ends_with(t)) => {
            format!("SHA2({name}, 256)")
        }
        _ => format!("CAST({name} AS BINARY)"),
    };
    // The length says where a value ends, whatever it has in it.
    format!("IFNULL(OCTET_LENGTH({name}), -1), {value}")
}

/// How a column is read to be copied. MariaDB's documents are texts. One that cannot be copied as it is
/// arrives as its text, and its fingerprint then names the row.
pub(crate) fn selected(c: &Column, is_crossing: bool) -> String {
    let name = quote_name(&c.name);
    match c.base_type() == "json" && !is_crossing {
        true => json_document::selected(&name),
        false => name,
    }
}

/// An expression that is equal for equal rows, and for others nearly never.
pub(crate) fn fingerprint(table: &TableDefinition, crossing: Option<&Crossing>) -> String {
    let of_column = |c: &Column| match crossing {
        Some(crossing) => crossing.part(c),
        None if c.generated.is_some() && !is_computed(c) => None,
        // MySQL's documents may hold dates, decimals and bytes, of which their text makes other values.
        None if c.base_type() == "json" => {
            let types = json_document::types_of(&quote_name(&c.name));
            Some(format!("{}, SHA2({types}, 256)", part(c)))
        }
        None => Some(part(c)),
    };
    let parts: Vec<_> = table.columns.iter().filter_map(of_column).collect();
    format!(
        "CAST(CONV(LEFT(SHA2(CONCAT_WS(',', {}), 256), 16), 16, 10) AS UNSIGNED)",
        parts.join(", ")
    )
}
