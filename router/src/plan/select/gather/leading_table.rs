//! Limit pushdown for joins: the join runs on the first rows of its leading table and their matches. Two
//! queries on the temporary tables verify that these were enough: all result rows must come from them.

use crate::analyze::Analysis;
use crate::analyze::leading_table::LeadingTable;
use crate::parse::statement_flags::StoredCalls;
use crate::plan::Planner;
use crate::plan::locking::key_literals::KeyLiterals;
use catalog::TableName;

/// The planned leading table of a join with LIMIT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeadingPlan {
    pub(crate) of: LeadingTable,
    pub(crate) table: TableName,
    pub(crate) alias: String,
    /// The statement's sort order, followed by the primary key.
    pub(crate) total_order: Vec<(String, bool)>,
    /// An expression for a row's primary key as a single value.
    pub(crate) key: String,
}

impl Planner<'_> {
    /// Finds the leading table. `None` unless FROM and WHERE can be re-evaluated with the same result and no
    /// side effects.
    pub(super) fn leading(self, analysis: &Analysis<'_>) -> Option<LeadingPlan> {
        let t = self.flags;
        let is_repeatable = !(t.uses_session_values()
            || t.calc_found_rows
            || t.reads_user_variables
            || t.last_insert_id
            || t.may_block)
            && t.stored_calls == StoredCalls::Unknown;
        let expressions = analysis.blocks.iter().flat_map(|b| b.expressions());
        let mut classes = expressions.map(|p| analysis.properties(p));
        let is_same = classes.all(|c| {
            let e = c.effects;
            !(c.reads_variables || e.differs_between_shards() || e.lock || e.insert_id || e.waits)
        });
        let of = analysis
            .leading_table()
            .filter(|_| is_repeatable && is_same)?;
        let instance = &analysis.instances[of.instance];
        let table = instance.table()?;
        let alias = instance.alias.clone();
        let mut total = of.first.clone();
        total.break_ties(&table.definition);
        let total_order = total.order;
        let is_ascii = total_order.iter().all(|(c, _)| c.is_ascii());
        let key = KeyLiterals::of_primary_key(&alias, &table.definition).filter(|_| is_ascii)?;
        Some(LeadingPlan {
            of,
            table: table.name.clone(),
            alias,
            total_order,
            key: key.expression,
        })
    }
}
