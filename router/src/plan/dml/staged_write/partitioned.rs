//! Decides whether a staged write may run as independent parts, each with a staging table on its own shard.

use super::apply_order::refers;
use super::{Added, StagedEffect, StagedWrite};
use crate::analyze::Analysis;
use catalog::Table;
use sql::insert::InsertVerb;

impl StagedWrite {
    /// True if the result does not depend on the order of the rows across the parts. If the write
    /// `is_required` to run so, the order of generated ids may: without ORDER BY no server promises one.
    pub(crate) fn can_run_in_parts(&self, analysis: &Analysis<'_>, is_required: bool) -> bool {
        let is_plain = !(self.returning
            || self.ignores
            || self.upsert.is_some()
            || self.self_update.is_some());
        let has_independent_rows = |table: &Table| match &self.effect {
            _ if refers(table, table) || table.definition.non_transactional => false,
            StagedEffect::Changed => is_required || table.definition.triggers.is_empty(),
            StagedEffect::Added(added) => added.can_run_in_parts(table, analysis, is_required),
        };
        is_plain && self.targets.iter().all(|table| has_independent_rows(table))
    }
}

impl Added {
    fn can_run_in_parts(&self, table: &Table, analysis: &Analysis<'_>, is_required: bool) -> bool {
        let definition = &table.definition;
        let is_sorted = analysis
            .queries
            .iter()
            .any(|query| !query.order_by.is_empty());
        let is_grouped = analysis
            .blocks
            .iter()
            .any(|block| !block.group_by.is_empty());
        // The order decides which of two duplicates remains. Groups have no defined order.
        let resolves_duplicates = self.verb != InsertVerb::Insert || self.on_duplicate.is_some();
        let shows_order = resolves_duplicates
            || definition.lacks_primary_key()
            || !definition.triggers.is_empty()
            || definition
                .columns
                .iter()
                .any(|column| column.auto_increment);
        let is_order_free = is_required && !is_sorted && (is_grouped || !resolves_duplicates);
        self.returning.is_none() && (!shows_order || is_order_free)
    }
}
