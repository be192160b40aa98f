//! information_schema.TRIGGERS in a query: shards have triggers of the proxies' own, which nobody is shown.

use crate::account_tables::{NameRole, find_names};
use sql::ident::{quote_name, spelling_of};
use sql::lexer::Token;
use std::ops::Range;

/// The table of information_schema.
const TABLE: &str = "TRIGGERS";
/// What stands in its place.
const VISIBLE: &str = "(SELECT * FROM information_schema.TRIGGERS \
                       WHERE TRIGGER_NAME NOT LIKE 'shardwright|_undo|_%' ESCAPE '|')";

/// Where a query names the table, as bytes of its text, and what takes its place.
pub fn replaced(
    database: Option<&str>,
    text: &[u8],
    tokens: &[Token],
) -> Vec<(Range<usize>, String)> {
    in_place_of((TABLE, VISIBLE), database, text, tokens)
}

/// The same for any table of information_schema, and a query in parentheses.
pub(crate) fn in_place_of(
    (table, query): (&str, &str),
    database: Option<&str>,
    text: &[u8],
    tokens: &[Token],
) -> Vec<(Range<usize>, String)> {
    let is_it = |name: &str| name.eq_ignore_ascii_case(table).then_some(());
    let found = find_names((database, "information_schema"), text, tokens, is_it);
    let place = |(range, (), role): (Range<usize>, (), NameRole)| {
        let (first, last) = (tokens.get(range.start)?, tokens.get(range.end - 1)?);
        // Aliases may be told apart by their case, so that it stays.
        let own = quote_name(&spelling_of(text, *last)?);
        let with = match role {
            NameRole::OfColumn => own,
            NameRole::Aliased => query.to_string(),
            NameRole::Plain => format!("{query} AS {own}"),
        };
        Some((first.start as usize..last.end as usize, with))
    };
    found.into_iter().filter_map(place).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use sql::{Flavor, LexMode, Lexed};

    fn of(database: Option<&str>, sql: &str) -> Vec<String> {
        let lexed = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
        let found = replaced(database, sql.as_bytes(), &lexed.tokens).into_iter();
        found.map(|(range, _)| sql[range].to_string()).collect()
    }

    #[test]
    fn queries_on_triggers_show_those_of_clients() {
        let sql = "SELECT t.TRIGGER_NAME FROM information_schema.triggers t WHERE 1";
        assert_eq!(of(None, sql), ["information_schema.triggers"]);
        let here = Some("INFORMATION_SCHEMA");
        assert_eq!(of(here, "SELECT * FROM TRIGGERS"), ["TRIGGERS"]);
        for other in [
            "SELECT * FROM triggers",
            "SELECT * FROM information_schema.TABLES",
        ] {
            assert!(of(Some("shop"), other).is_empty(), "{other}");
        }
    }
}
