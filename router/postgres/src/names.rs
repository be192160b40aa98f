//! The names of databases, tables and columns in PostgreSQL. A database is a schema there.

use catalog::TableName;
use siphasher::sip::SipHasher13;

/// PostgreSQL silently truncates longer identifiers.
const NAME_BYTES_MAX: usize = 63;
/// Names of system columns and schemas.
const RESERVED: [&str; 8] = [
    "cmax",
    "cmin",
    "ctid",
    "information_schema",
    "public",
    "tableoid",
    "xmax",
    "xmin",
];

/// Returns a hash of `text` as 16 hexadecimal digits. It is part of stored names, and must never change.
pub fn digest(text: &str) -> String {
    format!("{:016x}", SipHasher13::new().hash(text.as_bytes()))
}

/// Returns the unquoted name in PostgreSQL, which is `name` unless that is too long or reserved.
pub fn stored(name: &str) -> String {
    if name.len() <= NAME_BYTES_MAX && !RESERVED.contains(&name) && !name.starts_with("pg_") {
        return name.to_string();
    }
    let ends = name.char_indices().map(|(at, c)| at + c.len_utf8());
    let end = ends.take_while(|end| *end <= 40).last().unwrap_or(0);
    format!("_{}_{}", &name[..end], digest(name))
}

/// Returns the quoted name in PostgreSQL.
pub fn quote(name: &str) -> String {
    format!("\"{}\"", stored(name).replace('"', "\"\""))
}

/// Returns the quoted and qualified name of a table.
pub fn quote_table(name: &TableName) -> String {
    format!("{}.{}", quote(&name.database), quote(&name.table))
}

/// Returns a string literal that is valid whatever `standard_conforming_strings` is.
pub fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

/// Returns the text form of an array.
pub fn array<S: AsRef<str>>(values: impl IntoIterator<Item = Option<S>>) -> String {
    let mut out = String::from("{");
    for (n, value) in values.into_iter().enumerate() {
        if n > 0 {
            out.push(',');
        }
        let Some(value) = value else {
            out.push_str("NULL");
            continue;
        };
        out.push('"');
        out.push_str(&value.as_ref().replace('\\', "\\\\").replace('"', "\\\""));
        out.push('"');
    }
    out + "}"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_and_reserved_names_stay_distinct() {
        let [a, b] = ["a", "b"].map(|last| stored(&format!("{}{last}", "é".repeat(63))));
        assert!(a != b && a.len() <= NAME_BYTES_MAX, "{a} {b}");
        assert_ne!(stored("ctid"), "ctid");
        assert_eq!(quote("a\"b"), "\"a\"\"b\"");
    }
}
