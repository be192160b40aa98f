//! Classifies a subquery as scalar or set-valued by the keyword that precedes it.

use crate::analyze::Analysis;
use crate::analyze::block::{Query, QueryPosition};
use sql::Op;

/// Keywords after which a subquery is a set of rows.
const SET_KEYWORDS: [&str; 5] = ["IN", "ANY", "SOME", "ALL", "EXISTS"];

impl Analysis<'_> {
    /// True for a subquery that is certainly a scalar or row subquery.
    pub(crate) fn is_scalar_subquery(&self, query: &Query<'_>) -> bool {
        self.preceding_keyword(query)
            .is_some_and(|(of_set, _)| !of_set)
    }

    /// True for a subquery that is certainly a set. In double parentheses it may be a scalar in a list.
    pub(crate) fn is_set(&self, query: &Query<'_>) -> bool {
        self.preceding_keyword(query) == Some((true, 1))
    }

    /// Whether a set keyword precedes the subquery's opening parentheses, and the number of these.
    fn preceding_keyword(&self, query: &Query<'_>) -> Option<(bool, u32)> {
        let outline = self.outline.as_ref()?;
        let start = query.tokens?.start;
        let word = (0..start).rfind(|at| !outline.is_op(*at, Op::LParen))?;
        let parentheses = start - word - 1;
        let is_subquery = matches!(query.position, QueryPosition::Expression(_)) && parentheses > 0;
        is_subquery.then(|| (outline.is_word(word, &SET_KEYWORDS), parentheses))
    }
}
