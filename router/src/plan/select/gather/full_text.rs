//! MATCH ... AGAINST IN BOOLEAN MODE in a gather. Temporary tables have no full-text index, so the shards
//! send the matching rows and the predicate is replaced with TRUE.

use crate::analyze::Analysis;
use crate::analyze::predicate_pushdown::PushdownPredicate;
use crate::analyze::unknown_call::base_table_keywords;
use crate::args::Args;
use crate::plan::Planner;
use crate::plan::select::filter::FilterText;
use sql::splice::Splices;
use sql::{Token, TokenKind};

/// The reason for refusing a full-text search that cannot be pushed down.
pub(super) const NOT_PUSHED_DOWN: &str = "temporary tables have no full-text index, so MATCH must be IN \
    BOOLEAN MODE, with a search string, in a condition on one table that the statement references once";

/// Full-text predicates, each satisfied by all fetched rows of its table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FullTextPredicates(Vec<PushdownPredicate>);

impl FullTextPredicates {
    /// False if a predicate cannot be pushed down with these values.
    pub(super) fn can_push_down(&self, args: &Args<'_>) -> bool {
        self.0.iter().all(|r| FilterText::of(r, args).is_some())
    }

    /// True if the statement has no full-text predicate.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The statement without these predicates, keeping all its parameters; `None` if there are none.
    pub fn strip_pushed_down(&self, text: &[u8], tokens: &[Token]) -> Option<Vec<u8>> {
        if self.is_empty() {
            return None;
        }
        let mut splices = Splices::default();
        for search in &self.0 {
            let inside = tokens.get(search.tokens.start as usize..search.tokens.end as usize)?;
            let params = inside.iter().filter(|t| t.kind == TokenKind::Param).count();
            let always = format!(" (TRUE{}) ", " OR ? IS NULL".repeat(params));
            splices.replace(search.tokens.bytes(tokens), always);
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
        let sent: Vec<PushdownPredicate> = sent.filter(|r| inside(r) > 0).collect();
        if sent.iter().map(inside).sum::<usize>() == all {
            Ok(FullTextPredicates(sent))
        } else {
            Err(NOT_PUSHED_DOWN.to_string())
        }
    }
}
