//! MATCH ... AGAINST in a gather. Temporary tables have no full-text index, so the shards send the rows that
//! match IN BOOLEAN MODE, and the predicate is replaced with TRUE. For ORDER BY, the server of an unsharded
//! table also sends each row's relevance.

use crate::analyze::Analysis;
use crate::analyze::predicate_pushdown::PushdownPredicate;
use crate::analyze::unknown_call::base_table_keywords;
use crate::parse::tokens::is_word;
use crate::plan::Planner;
use catalog::{Placement, TableName};
use sql::Token;

/// The reason for refusing a full-text search that cannot be pushed down.
pub(crate) const NOT_PUSHED_DOWN: &str = "temporary tables have no full-text index, so MATCH must be IN \
    BOOLEAN MODE, with a search string, in a condition on one table that the statement references once";

/// The full-text searches of a statement.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FullTextPredicates {
    /// The predicates, each satisfied by all fetched rows of its table.
    pub(crate) filters: Vec<PushdownPredicate>,
    /// The search that the statement sorts by, and its table.
    pub(crate) relevance: Option<(TableName, PushdownPredicate)>,
}

impl FullTextPredicates {
    pub(crate) fn all(&self) -> impl Iterator<Item = &PushdownPredicate> {
        let relevance = self.relevance.iter().map(|(_, search)| search);
        self.filters.iter().chain(relevance)
    }

    /// True if the statement has no full-text search.
    pub fn is_empty(&self) -> bool {
        self.all().next().is_none()
    }
}

impl Planner<'_> {
    /// Finds the statement's full-text predicates. The error says why they prevent a gather.
    pub(super) fn searches(
        self,
        analysis: Option<&Analysis<'_>>,
    ) -> Result<FullTextPredicates, String> {
        let count =
            |tokens: &[Token]| base_table_keywords(self.text, tokens, self.ctx.flavor).count();
        let all = count(self.tokens);
        if all == 0 {
            return Ok(FullTextPredicates::default());
        }
        // A view would read the same temporary tables, but need different rows.
        let has_view = self.names.tables.iter().any(|t| self.is_computed(t));
        let a = analysis.filter(|_| !has_view).ok_or(NOT_PUSHED_DOWN)?;
        let is_alone = |i: &usize| {
            let table = a.instances[*i].table();
            table.is_some_and(|t| !t.is_view() && a.instances_of(t.id).len() == 1)
        };
        let inside = |r: &PushdownPredicate| {
            let places = r.tokens.start as usize..r.tokens.end as usize;
            count(a.tokens.get(places).unwrap_or_default())
        };
        let sent = (0..a.instances.len())
            .filter(is_alone)
            .flat_map(|i| a.pushdown_predicates(i));
        let first = self.tokens.first();
        let is_read =
            !self.flags.locking && first.is_some_and(|t| is_word(self.text, *t, b"SELECT"));
        let relevance = a.relevance_order().filter(|(i, _)| is_read && is_alone(i));
        let relevance = relevance.and_then(|(i, search)| {
            let table = a.instances[i].table()?;
            // Relevance depends on all rows of the table, so they must be on one server.
            matches!(table.placement, Placement::Single(_)).then(|| (table.name.clone(), search))
        });
        let filters = sent.filter(|r| inside(r) > 0).collect();
        let searches = FullTextPredicates { filters, relevance };
        if searches.all().map(inside).sum::<usize>() == all {
            Ok(searches)
        } else {
            Err(NOT_PUSHED_DOWN.to_string())
        }
    }
}
