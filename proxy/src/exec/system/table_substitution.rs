//! Replaces system tables that no shard has with derived tables of their rows, so that a shard can run the
//! query.

use crate::exec::Run;
use router::analyze::system_tables::NameRole;
use sql::ident::quote_name;
use sql::splice::Splices;
use std::ops::Range;

/// A reference to a table in a query, and the subquery that replaces it.
pub(crate) struct Substitution<'a> {
    pub(crate) tokens: Range<usize>,
    /// The table's name without the database.
    pub(crate) name: &'a str,
    /// How the name is used at this position.
    pub(crate) role: NameRole,
    /// The query that returns the table's rows.
    pub(crate) rows: String,
}

/// Returns the statement's text with the substitutions applied.
pub(crate) fn substitute_tables(substitutions: Vec<Substitution<'_>>, run: Run<'_>) -> Vec<u8> {
    let mut splices = Splices::default();
    for substitution in substitutions {
        let tokens = run.lexed.tokens.get(substitution.tokens);
        let Some([first, .., last] | [first @ last]) = tokens else {
            continue;
        };
        let alias = quote_name(substitution.name);
        let rows = substitution.rows;
        let with = match substitution.role {
            NameRole::ColumnQualifier => alias,
            NameRole::Aliased => format!("({rows})"),
            NameRole::Plain => format!("({rows}) AS {alias}"),
        };
        splices.replace(first.start as usize..last.end as usize, with);
    }
    splices.apply(run.text)
}
