//! IN, EXISTS and scalar subqueries that select few keys, which become a list of literals.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block};
use crate::analyze::semi_join::JoinKeyType;
use crate::analyze::subquery_join::{Selectivity, SubqueryForm};
use crate::parse::value_source::ValueSource;
use crate::plan::routing::temporary_tables::temporary_instances;
use crate::plan::select::sql_template::SqlTemplate;
use sql::TokenRange;

/// A planned subquery whose keys replace it.
#[derive(Debug, Clone)]
pub(crate) struct KeyListSubquery {
    /// The whole condition.
    pub condition: TokenRange,
    /// The outer column that is compared with the keys.
    pub(crate) column: TokenRange,
    pub(crate) select: SqlTemplate,
    pub(crate) kind: JoinKeyType,
    pub(crate) form: SubqueryForm,
    pub(crate) is_negated: bool,
    pub(crate) limit: Option<ValueSource>,
}

/// Plans a conjunct of `block`'s WHERE, if its subquery promises fewer rows than the block's own conditions.
pub(super) fn plan<'a>(
    analysis: &Analysis<'a>,
    block: &Block<'a>,
    condition: &AnalyzedExpr<'a>,
) -> Option<KeyListSubquery> {
    let join = analysis.subquery_join(condition)?;
    let [key] = join.keys[..] else {
        return None;
    };
    let own = analysis.selectivity(&join.block.source_conditions());
    let is_selective =
        own > Selectivity::AllRows && own >= analysis.selectivity(&block.source_conditions());
    // Only keys can take the rows of a temporary table to other shards.
    let has_temporary = temporary_instances(analysis).next().is_some();
    if !(is_selective || has_temporary) || !block.instances.contains(&key.outer.instance) {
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
