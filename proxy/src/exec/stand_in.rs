//! Queries on tables that no shard has: rows stand in for them, and a shard's server does the rest.

use super::Run;
use router::account_tables::NameRole;
use sql::ident::quote_name;
use sql::splice::Splices;
use std::ops::Range;

/// The name of a table in a query, and the query that takes its place.
pub(super) struct Place {
    pub(super) tokens: Range<usize>,
    /// Its name without the database.
    pub(super) name: &'static str,
    /// What it does there.
    pub(super) role: NameRole,
    /// Gives its rows.
    pub(super) rows: String,
}

/// The query with others in the places of its tables.
pub(super) fn text_with(places: Vec<Place>, run: Run<'_>) -> Vec<u8> {
    let mut splices = Splices::default();
    for place in places {
        let tokens = run.lexed.tokens.get(place.tokens);
        let Some([first, .., last] | [first @ last]) = tokens else {
            continue;
        };
        let (own, rows) = (quote_name(place.name), place.rows);
        let with = match place.role {
            NameRole::OfColumn => own,
            NameRole::Aliased => format!("({rows})"),
            NameRole::Plain => format!("({rows}) AS {own}"),
        };
        splices.replace(first.start as usize..last.end as usize, with);
    }
    splices.apply(run.text)
}
