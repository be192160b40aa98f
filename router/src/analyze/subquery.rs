//! What an expression wants of its subquery, by the words in front of it.

use crate::analyze::Analysis;
use crate::analyze::block::{Place, Query};
use sql::Op;

/// Behind these, a subquery is a set of rows.
const OF_SETS: [&str; 5] = ["IN", "ANY", "SOME", "ALL", "EXISTS"];

impl Analysis<'_> {
    /// True for a subquery that certainly stands for one value or row.
    pub(crate) fn is_value(&self, query: &Query<'_>) -> bool {
        self.in_front_of(query).is_some_and(|(of_set, _)| !of_set)
    }

    /// True for one that is certainly a set. In two pairs of parentheses it may be a value in a list.
    pub(super) fn is_set(&self, query: &Query<'_>) -> bool {
        self.in_front_of(query) == Some((true, 1))
    }

    /// Whether a word for sets stands in front of its parentheses, and how many these are.
    fn in_front_of(&self, query: &Query<'_>) -> Option<(bool, u32)> {
        let (outline, start) = (self.outline.as_ref()?, query.tokens?.start);
        let word = (0..start).rfind(|at| !outline.is_op(*at, Op::LParen))?;
        let parentheses = start - word - 1;
        let is_subquery = matches!(query.place, Place::Expression(_)) && parentheses > 0;
        is_subquery.then(|| (outline.is_word(word, &OF_SETS), parentheses))
    }
}
