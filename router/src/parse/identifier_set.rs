//! The identifiers of a statement, stored with its plan. They tell whether the statement may use a table,
//! even after its text is gone and for tables that did not exist when it was planned.
//!
//! The check has false positives (keywords and columns count as identifiers) but no false negatives for the
//! text itself. Tables used indirectly by views, triggers, foreign keys and routines are left to the server,
//! which locks them.

use catalog::TableName;
use sql::ident::name_of;
use sql::lexer::Token;
use std::collections::BTreeSet;

/// The set of identifiers in a statement.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct IdentifierSet {
    /// The current database at planning time, to which unqualified names refer.
    database: Option<Box<str>>,
    /// Lower-cased, sorted and deduplicated.
    names: Box<[Box<str>]>,
}

fn folded(name: &str) -> Box<str> {
    name.to_lowercase().into()
}

impl IdentifierSet {
    /// Collects the identifiers of a statement that runs with `database` as the current database.
    pub fn of(database: Option<&str>, text: &[u8], tokens: &[Token]) -> Self {
        // Collecting would store all duplicates first, such as each NULL of a bulk INSERT.
        let mut names = BTreeSet::new();
        for name in tokens.iter().filter_map(|t| name_of(text, *t)) {
            names.insert(folded(&name));
        }
        Self {
            database: database.map(folded),
            names: names.into_iter().collect(),
        }
    }

    /// Adds a table that the statement modifies without naming it, through a view in the same database.
    #[must_use]
    pub fn with(self, table: Option<&TableName>) -> Self {
        let mut names = self.names.into_vec();
        if let Some(name) = table.map(|t| folded(&t.table))
            && let Err(at) = names.binary_search(&name)
        {
            names.insert(at, name);
        }
        let names = names.into();
        Self { names, ..self }
    }

    /// Adds the objects, in any database, that the statement uses through routines.
    #[must_use]
    pub fn with_all<'n>(self, objects: impl IntoIterator<Item = &'n TableName>) -> Self {
        let mut names = self.names.into_vec();
        let both = |o: &TableName| [folded(&o.database), folded(&o.table)];
        names.extend(objects.into_iter().flat_map(both));
        names.sort_unstable();
        names.dedup();
        let names = names.into();
        Self { names, ..self }
    }

    /// True if the statement may use `table`. An empty table name matches any table of the database; an empty
    /// database name matches a table of that name in any database.
    pub fn may_reference(&self, table: &TableName) -> bool {
        let database = folded(&table.database);
        let in_database =
            database.is_empty() || self.database.as_ref() == Some(&database) || self.has(&database);
        in_database && (table.table.is_empty() || self.has(&folded(&table.table)))
    }

    fn has(&self, name: &str) -> bool {
        self.names.binary_search_by(|n| (**n).cmp(name)).is_ok()
    }

    /// Approximate size in bytes.
    pub fn bytes(&self) -> usize {
        self.names.iter().map(|n| n.len() + 32).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sql::{Flavor, LexMode, Lexed};

    fn of(database: Option<&str>, text: &str) -> IdentifierSet {
        let mode = LexMode::default();
        let flavor = Flavor::from_version("10.11.0-MariaDB");
        let lexed = Lexed::new(text.as_bytes(), mode, flavor).unwrap();
        IdentifierSet::of(database, text.as_bytes(), &lexed.tokens)
    }

    #[test]
    fn table_matches_by_name_and_database() {
        let m = of(
            Some("shop"),
            "SELECT o.id FROM Orders o JOIN `bank`.acc USING (id)",
        );
        let table = |d: &str, t: &str| TableName::new(d, t);
        for meant in [
            ("shop", "orders"),
            ("SHOP", "ORDERS"),
            ("bank", "acc"),
            ("shop", ""),
        ] {
            assert!(m.may_reference(&table(meant.0, meant.1)), "{meant:?}");
        }
        for other in [("shop", "users"), ("other", "orders"), ("other", "")] {
            assert!(!m.may_reference(&table(other.0, other.1)), "{other:?}");
        }
    }

    #[test]
    fn strings_are_ignored_and_no_database_requires_qualified_names() {
        let m = of(None, "SELECT 'orders', shop.x FROM t");
        assert!(!m.may_reference(&TableName::new("shop", "orders")));
        assert!(m.may_reference(&TableName::new("shop", "t")));
        assert!(!m.may_reference(&TableName::new("bank", "t")));
    }
}
