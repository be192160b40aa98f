//! SQL assembled from fixed text and excerpts of the client's statement, whose literals vary per execution.

use sql::TokenRange;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Piece {
    Text(String),
    Excerpt(TokenRange),
}

/// A piece of SQL that is rendered for each execution.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SqlTemplate(pub(crate) Vec<Piece>);

impl SqlTemplate {
    /// Appends fixed text.
    pub(crate) fn text(mut self, text: impl Into<String>) -> Self {
        self.0.push(Piece::Text(text.into()));
        self
    }

    /// Appends tokens of the statement.
    pub(crate) fn excerpt(mut self, tokens: TokenRange) -> Self {
        self.0.push(Piece::Excerpt(tokens));
        self
    }

    /// Appends another template.
    pub(crate) fn then(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }

    /// Appends the conjunction of `conditions`, or TRUE if there are none.
    pub(crate) fn conjunction(mut self, conditions: &[TokenRange]) -> Self {
        for (n, condition) in conditions.iter().enumerate() {
            let before = if n == 0 { "(" } else { " AND (" };
            self = self.text(before).excerpt(*condition).text(")");
        }
        if conditions.is_empty() {
            self.text("TRUE")
        } else {
            self
        }
    }

    /// An ORDER BY clause, or nothing if there are no items.
    pub(crate) fn order_by(items: Vec<Self>) -> Self {
        let keyword = if items.is_empty() { "" } else { " ORDER BY " };
        Self::default().text(keyword).then(Self::list(items))
    }

    /// Joins templates with commas.
    pub(crate) fn list(items: Vec<Self>) -> Self {
        let joined = items
            .into_iter()
            .reduce(|all, item| all.text(", ").then(item));
        joined.unwrap_or_default()
    }
}
