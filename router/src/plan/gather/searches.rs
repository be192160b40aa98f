//! MATCH ... AGAINST IN BOOLEAN MODE beside copies, which have no full-text index: the shards send the rows
//! that match, and on the copies the condition is TRUE.

use crate::analyze::Analysis;
use crate::analyze::restriction::Restriction;
use crate::analyze::unknown_call::needs_table;
use crate::args::Args;
use crate::plan::Read;
use crate::plan::filter::FilterText;
use sql::splice::Splices;
use sql::{Token, TokenKind, TokenRange};

/// Why a statement with a search is refused.
pub(super) const NOT_SENT: &str = "copies have no full-text index, so MATCH must be IN BOOLEAN MODE, with a \
    text, in a condition on one table that the statement uses once";

/// Conditions with a full-text search, each satisfied by all rows that are copied of its table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Searches(Vec<Restriction>);

impl Searches {
    /// False if a condition would not reach the shards with these values.
    pub(super) fn can_be_sent(&self, args: &Args<'_>) -> bool {
        self.0.iter().all(|r| FilterText::of(r, args).is_some())
    }

    /// True if the statement has none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The statement without these conditions and PARTITION clauses, and with all its parameters; `None` if
    /// there are none.
    pub fn taken_out(
        &self,
        partitions: &[TokenRange],
        text: &[u8],
        tokens: &[Token],
    ) -> Option<Vec<u8>> {
        if self.is_empty() && partitions.is_empty() {
            return None;
        }
        let mut splices = Splices::default();
        for at in partitions.iter().flat_map(|c| c.start..c.end) {
            // One by one: the marks of a comment for certain versions may stand between them.
            splices.replace(tokens.get(at as usize)?.range(), " ");
        }
        for search in &self.0 {
            let inside = tokens.get(search.tokens.start as usize..search.tokens.end as usize)?;
            let params = inside.iter().filter(|t| t.kind == TokenKind::Param).count();
            let always = format!(" (TRUE{}) ", " OR ? IS NULL".repeat(params));
            splices.replace(search.tokens.bytes(tokens), always);
        }
        // The name of a column may be the text of a subquery.
        splices.keep_column_names(text, tokens);
        Some(splices.apply(text))
    }
}

impl Read<'_> {
    /// The statement's searches; an error says why they keep it from running on copies.
    pub(super) fn searches(self, analysis: Option<&Analysis<'_>>) -> Result<Searches, String> {
        let count = |tokens: &[Token]| needs_table(self.text, tokens, self.ctx.flavor).count();
        let all = count(self.tokens);
        if all == 0 {
            return Ok(Searches::default());
        }
        // A view would read the same copies, and need other rows.
        let has_view = self.names.tables.iter().any(|t| self.is_computed(t));
        let a = analysis.filter(|_| !has_view).ok_or(NOT_SENT)?;
        let id = |i: usize| {
            a.instances[i]
                .table()
                .filter(|t| !t.is_view())
                .map(|t| t.id)
        };
        let instances = 0..a.instances.len();
        let is_alone = |i: &usize| {
            id(*i).is_some() && instances.clone().filter(|o| id(*o) == id(*i)).count() == 1
        };
        let inside = |r: &Restriction| {
            let places = r.tokens.start as usize..r.tokens.end as usize;
            count(a.tokens.get(places).unwrap_or_default())
        };
        let sent = instances
            .clone()
            .filter(is_alone)
            .flat_map(|i| a.restrictions(i));
        let sent: Vec<Restriction> = sent.filter(|r| inside(r) > 0).collect();
        match sent.iter().map(inside).sum::<usize>() == all {
            true => Ok(Searches(sent)),
            false => Err(NOT_SENT.to_string()),
        }
    }
}
