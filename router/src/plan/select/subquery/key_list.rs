//! IN, EXISTS and scalar subqueries that select few keys, which become a list of literals.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block};
use crate::analyze::semi_join::JoinKeyType;
use crate::analyze::subquery_join::{Selectivity, SubqueryForm};
use crate::args::{Args, ValueSource};
use crate::plan::select::filter::FilterText;
use crate::plan::select::gather::key_set::KeySet;
use crate::plan::select::sql_template::SqlTemplate;
use sql::TokenRange;
use sql::splice::Splices;

/// A planned subquery whose keys replace it.
#[derive(Debug, Clone)]
pub(super) struct KeyListSubquery {
    /// The whole condition.
    pub condition: TokenRange,
    /// The outer column that is compared with the keys.
    column: TokenRange,
    select: SqlTemplate,
    kind: JoinKeyType,
    form: SubqueryForm,
    is_negated: bool,
    limit: Option<ValueSource>,
}

/// A subquery whose keys replace it, for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyListRoute {
    /// The type of the keys.
    pub kind: JoinKeyType,
    select: FilterText,
    condition: TokenRange,
    column: TokenRange,
    form: SubqueryForm,
    is_negated: bool,
}

/// Plans a conjunct of `block`'s WHERE, if its subquery promises fewer rows than the block's own conditions.
pub(super) fn plan<'a>(
    a: &Analysis<'a>,
    block: &Block<'a>,
    condition: &AnalyzedExpr<'a>,
) -> Option<KeyListSubquery> {
    let join = a.subquery_join(condition)?;
    let [key] = join.keys[..] else {
        return None;
    };
    let own = a.selectivity(&join.block.source_conditions());
    let is_selective =
        own > Selectivity::AllRows && own >= a.selectivity(&block.source_conditions());
    if !is_selective || !block.instances.contains(&key.outer.instance) {
        return None;
    }
    let verb = match join.form {
        SubqueryForm::Scalar if !join.block.is_distinct() => "SELECT ",
        _ => "SELECT DISTINCT ",
    };
    let filters = Vec::from_iter(join.filters.iter().filter_map(|f| f.tokens));
    let select = SqlTemplate::default()
        .text(verb)
        .excerpt(key.inner.tokens)
        .text(" FROM ");
    Some(KeyListSubquery {
        condition: condition.tokens?,
        column: key.outer.tokens,
        select: select
            .excerpt(join.from)
            .text(" WHERE ")
            .conjunction(&filters),
        kind: key.kind,
        form: join.form,
        is_negated: join.is_negated,
        limit: join.limit,
    })
}

impl KeyListSubquery {
    /// Routes the subquery; `None` if it has LIMIT 0.
    pub(super) fn route(&self, args: &Args<'_>) -> Option<KeyListRoute> {
        let has_rows = self.limit.is_none_or(|limit| args.count(limit) > Some(0));
        has_rows.then(|| KeyListRoute {
            kind: self.kind,
            select: self.select.render(args),
            condition: self.condition,
            column: self.column,
            form: self.form,
            is_negated: self.is_negated,
        })
    }
}

impl KeyListRoute {
    /// The query for the keys, and how many it may return. It returns one more if there are too many.
    pub fn input(&self, keys_max: usize) -> (FilterText, usize) {
        let max = if self.form == SubqueryForm::Scalar {
            1
        } else {
            keys_max
        };
        let mut sql = self.select.clone();
        sql.push_str(&format!(" LIMIT {}", max.saturating_add(1)));
        (sql, max)
    }

    /// Adds the splice that replaces the condition. `has_null` means that the subquery also returned NULL.
    pub fn replace(
        &self,
        args: &Args<'_>,
        (keys, has_null): (&KeySet, bool),
        splices: &mut Splices,
    ) {
        let column = FilterText::part(self.column, args).text;
        let with_list = |list: String, tail: &str| {
            [
                b" (",
                &column[..],
                format!(" IN ({list})){tail} ").as_bytes(),
            ]
            .concat()
        };
        let condition = match (keys.padded_list(), self.form, self.is_negated) {
            (Some(list), _, false) => with_list(list, ""),
            (None, _, false) => b" FALSE ".to_vec(),
            // NOT IN is unknown for a NULL on either side, unless the subquery has no rows.
            (_, SubqueryForm::In, true) if has_null => b" FALSE ".to_vec(),
            (Some(list), SubqueryForm::In, true) => with_list(list, " IS FALSE"),
            (Some(list), _, true) => with_list(list, " IS NOT TRUE"),
            (None, _, true) => b" TRUE ".to_vec(),
        };
        splices.replace(self.condition.bytes(args.tokens), condition);
    }
}
