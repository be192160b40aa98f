//! The LIKE patterns of grants on databases.

use serde::{Deserialize, Serialize};

/// The name in `GRANT ... ON name.*`, with the wildcards `%` and `_`, and `\` as the escape character.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DatabasePattern(String);

#[derive(Clone, Copy, PartialEq)]
enum Symbol {
    Literal(char),
    AnyCharacter,
    AnyString,
}

impl DatabasePattern {
    /// Wraps the unquoted name of a grant.
    pub fn new(text: &str) -> Self {
        Self(text.to_string())
    }

    /// Returns the pattern as it was written.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the database that a name without the wildcard `%` stands for. An underscore in such a name is
    /// hardly ever meant as a wildcard.
    pub fn only_database(&self) -> Option<String> {
        let character = |symbol| match symbol {
            Symbol::Literal(character) => Some(character),
            Symbol::AnyCharacter => Some('_'),
            Symbol::AnyString => None,
        };
        symbols(&self.0).map(character).collect()
    }

    /// Returns true if a server's grant with this pattern applies to a database.
    pub fn is_like(&self, database: &str) -> bool {
        is_like(&self.0, database)
    }

    /// Returns true if both kinds of server prefer this pattern: MySQL ranks by the position of the first
    /// wildcard, and MariaDB by the number of other characters.
    pub(super) fn is_more_specific_than(&self, other: &Self) -> bool {
        let is_literal = |symbol: &Symbol| matches!(symbol, Symbol::Literal(_));
        let prefix = |pattern: &Self| symbols(&pattern.0).take_while(is_literal).count();
        let literals = |pattern: &Self| symbols(&pattern.0).filter(is_literal).count();
        prefix(self) > prefix(other) && literals(self) > literals(other)
    }
}

/// Returns true for the names of the servers' and the proxy's own databases, which no pattern reaches.
pub fn is_reserved_name(database: &str) -> bool {
    let name = database.to_lowercase();
    name.starts_with("shardwright")
        || ["mysql", "sys", "information_schema", "performance_schema"].contains(&&*name)
}

fn symbols(pattern: &str) -> impl Iterator<Item = Symbol> {
    let mut characters = pattern.chars();
    std::iter::from_fn(move || {
        Some(match characters.next()? {
            '%' => Symbol::AnyString,
            '_' => Symbol::AnyCharacter,
            '\\' => Symbol::Literal(characters.next().unwrap_or('\\')),
            other => Symbol::Literal(other),
        })
    })
}

/// Matches a LIKE pattern, without backtracking.
pub(super) fn is_like(pattern: &str, text: &str) -> bool {
    let text = Vec::from_iter(text.chars().map(Symbol::Literal));
    // Whether the pattern so far matches each prefix of the text.
    let mut matches = vec![false; text.len() + 1];
    matches[0] = true;
    for symbol in symbols(pattern) {
        if symbol == Symbol::AnyString {
            (1..=text.len()).for_each(|n| matches[n] |= matches[n - 1]);
        } else {
            for n in (0..=text.len()).rev() {
                matches[n] = n > 0
                    && matches[n - 1]
                    && [Symbol::AnyCharacter, text[n - 1]].contains(&symbol);
            }
        }
    }
    matches[text.len()]
}
