//! Restricts a gather to the first rows of its leading table.

use super::{GatherRoute, GatherTableRoute};
use crate::bind::args::Args;
use crate::bind::filter::FilterText;
use crate::bind::gather::fetch::{order_and_limit, rows_of};
use crate::plan::select::gather::leading_table::LeadingPlan;
use catalog::TableName;
use sql::ident::quote_name;

/// If LIMIT plus OFFSET exceeds this, all rows are fetched at once.
const WANTED_MAX: u64 = 10_000;

/// The leading table of a join with LIMIT, with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeadingRoute {
    plan: LeadingPlan,
    /// The number of join rows needed: LIMIT plus OFFSET.
    pub wanted: u64,
    /// A query that returns the leading table's key for each of those rows; in the client's character set.
    pub result_keys: FilterText,
}

/// How much of the leading table to fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeadingRows {
    /// The number of rows to fetch, in sort order.
    pub rows: u64,
    /// A table with at most this many estimated rows is fetched first, and reduces the leading table's rows.
    pub yields_to: u64,
}

impl LeadingPlan {
    /// Binds `args`. `None` unless all of the table's predicates can be pushed down with these values.
    pub(super) fn route(
        &self,
        tables: &[GatherTableRoute],
        args: &Args<'_>,
    ) -> Option<LeadingRoute> {
        let copied = tables.iter().find(|t| t.table.name == self.table)?;
        let is_exact = matches!(&copied.fetches[..], [only] if only.is_exact);
        let wanted = rows_of(&self.of.first, args).filter(|n| is_exact && *n <= WANTED_MAX)?;
        let mut result_keys = FilterText::plain(format!("SELECT {} FROM ", self.key));
        result_keys.push_clauses(self.of.from, self.of.conditions, args);
        result_keys.text.extend(self.first(wanted).into_bytes());
        Some(LeadingRoute {
            plan: self.clone(),
            wanted,
            result_keys,
        })
    }

    fn first(&self, rows: u64) -> String {
        let item = |(column, is_descending): &(String, bool)| {
            let direction = if *is_descending { " DESC" } else { "" };
            format!(
                "{}.{}{direction}",
                quote_name(&self.alias),
                quote_name(column)
            )
        };
        let order = Vec::from_iter(self.total_order.iter().map(item)).join(", ");
        format!("ORDER BY {order} LIMIT {rows}")
    }
}

impl LeadingRoute {
    /// The leading table.
    pub fn table(&self) -> &TableName {
        &self.plan.table
    }

    pub(super) fn sorts_strings(&self) -> bool {
        self.plan.of.first.sorts_strings
    }

    /// A query, in UTF-8, for the keys of the first `rows` rows of the temporary table. Each shard has sent
    /// that many, so they are the first rows overall.
    pub fn first_keys(&self, rows: u64) -> String {
        let LeadingPlan { key, table, .. } = &self.plan;
        let table = table.quoted();
        let alias = quote_name(&self.plan.alias);
        let first = self.plan.first(rows);
        format!("SELECT {key} FROM {table} AS {alias} {first}")
    }
}

impl GatherRoute {
    /// This route, restricted to the first rows of its leading table.
    pub fn with_leading_rows(&self, part: LeadingRows) -> Self {
        let mut led = self.clone();
        let Some(LeadingRoute { plan, .. }) = &self.leading else {
            return led;
        };
        let own = led.tables.iter_mut().filter(|t| t.table.name == plan.table);
        for fetch in own.flat_map(|t| &mut t.fetches) {
            fetch.first = Some(order_and_limit(&plan.of.first.order, part.rows));
            fetch.is_total = plan.of.first.is_total;
            fetch.yields_to = Some(part.yields_to);
        }
        led
    }
}
