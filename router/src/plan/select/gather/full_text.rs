//! MATCH ... AGAINST in a gather. Temporary tables have no full-text index, so the shards send the rows that
//! match IN BOOLEAN MODE, and the predicate is replaced with TRUE. For ORDER BY, the server of an unsharded
//! table also sends each row's relevance.

use crate::analyze::Analysis;
use crate::analyze::predicate_pushdown::PushdownPredicate;
use crate::analyze::unknown_call::base_table_keywords;
use crate::args::Args;
use crate::plan::Planner;
use crate::plan::select::filter::FilterText;
use crate::statement_flags::is_word;
use catalog::{Placement, TableName};
use sql::splice::Splices;
use sql::{Token, TokenKind};

/// The reason for refusing a full-text search that cannot be pushed down.
pub(super) const NOT_PUSHED_DOWN: &str = "temporary tables have no full-text index, so MATCH must be IN \
    BOOLEAN MODE, with a search string, in a condition on one table that the statement references once";

/// The invisible column of a temporary table that holds the relevance of its rows.
pub const RELEVANCE_COLUMN: &str = "__shardwright_relevance";

/// The full-text searches of a statement.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FullTextPredicates {
    /// The predicates, each satisfied by all fetched rows of its table.
    filters: Vec<PushdownPredicate>,
    /// The search that the statement sorts by, and its table.
    relevance: Option<(TableName, PushdownPredicate)>,
}

impl FullTextPredicates {
    fn all(&self) -> impl Iterator<Item = &PushdownPredicate> {
        let relevance = self.relevance.iter().map(|(_, search)| search);
        self.filters.iter().chain(relevance)
    }

    /// False if a search cannot be pushed down with these values.
    pub(super) fn can_push_down(&self, args: &Args<'_>) -> bool {
        self.all().all(|r| FilterText::of(r, args).is_some())
    }

    /// The expression to fetch into [`RELEVANCE_COLUMN`] of `table`, if the statement sorts by one.
    pub(super) fn relevance_of(&self, table: &TableName, args: &Args<'_>) -> Option<FilterText> {
        let (_, search) = self.relevance.as_ref().filter(|(of, _)| of == table)?;
        FilterText::of(search, args)
    }

    /// True if the statement has no full-text search.
    pub fn is_empty(&self) -> bool {
        self.all().next().is_none()
    }

    /// The statement without these searches, keeping all its parameters; `None` if there are none.
    pub fn strip_pushed_down(&self, text: &[u8], tokens: &[Token]) -> Option<Vec<u8>> {
        if self.is_empty() {
            return None;
        }
        let always = |search: &PushdownPredicate| {
            let inside = tokens.get(search.tokens.start as usize..search.tokens.end as usize)?;
            let params = inside.iter().filter(|t| t.kind == TokenKind::Param).count();
            Some(format!(" (TRUE{}) ", " OR ? IS NULL".repeat(params)))
        };
        let mut splices = Splices::default();
        for search in &self.filters {
            splices.replace(search.tokens.bytes(tokens), always(search)?);
        }
        if let Some((_, search)) = &self.relevance {
            let value = format!(" IF({}, {RELEVANCE_COLUMN}, 0) ", always(search)?);
            splices.replace(search.tokens.bytes(tokens), value);
        }
        // A column may be named after the text of a subquery.
        splices.keep_column_names(text, tokens);
        Some(splices.apply(text))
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
        let inside = |r: &PushdownPredicate| {
            let places = r.tokens.start as usize..r.tokens.end as usize;
            count(a.tokens.get(places).unwrap_or_default())
        };
        let sent = instances
            .clone()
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
