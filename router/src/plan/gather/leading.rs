//! A join with LIMIT is run on the first rows of its leading table and their partners. Two queries on the
//! copies show whether these were enough: the rows of the answer must all come from them.

use super::fetch::{order_and_limit, rows_of};
use super::{Copied, GatherRoute};
use crate::analyze::Analysis;
use crate::analyze::leading::LeadingTable;
use crate::args::Args;
use crate::plan::Read;
use crate::plan::filter::FilterText;
use crate::plan::key_literals::KeyLiterals;
use crate::stored_function::StoredCalls;
use catalog::TableName;
use sql::ident::{quote_name, quote_qualified};

/// Rows of LIMIT and offset beyond which all rows are copied at once.
const WANTED_MAX: u64 = 10_000;

/// What the plan knows of a leading table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::plan) struct Leading {
    of: LeadingTable,
    table: TableName,
    alias: String,
    /// The order of the statement, with the primary key behind it.
    total_order: Vec<(String, bool)>,
    /// The primary key of a row as one value.
    key: String,
}

/// The same for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeadingRoute {
    plan: Leading,
    /// Rows of the join that LIMIT and offset take.
    pub wanted: u64,
    /// Gives the key of the leading row for each of these; in the client's character set.
    pub answer: FilterText,
}

/// How much of a leading table is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeadingRows {
    /// Its first rows.
    pub rows: u64,
    /// A table of which no more rows than this are expected is read before it, and makes its rows fewer.
    pub yields_to: u64,
}

impl Read<'_> {
    /// `None` unless FROM and WHERE can be run once more, to the same effect and to no other.
    pub(super) fn leading(self, a: &Analysis<'_>) -> Option<Leading> {
        let t = self.traits;
        let is_repeatable = !(t.of_session()
            || t.calc_found_rows
            || t.reads_user_variables
            || t.last_insert_id
            || t.may_block)
            && t.stored_calls == StoredCalls::Unknown;
        let pieces = a.blocks.iter().flat_map(|b| b.pieces());
        let mut classes = pieces.map(|p| a.class(p));
        let is_same = classes.all(|c| {
            let e = c.effects;
            !(c.reads_variables || e.differs_between_shards() || e.lock || e.insert_id || e.waits)
        });
        let of = a.leading_table().filter(|_| is_repeatable && is_same)?;
        let instance = &a.instances[of.instance];
        let (table, alias) = (instance.table()?, instance.alias.clone());
        let mut keys = table.definition.unique_keys.iter();
        let primary = keys.find(|k| k.name == "PRIMARY")?;
        let mut total_order = of.first.order.clone();
        // As an index has them that is read in this order.
        let is_descending = total_order.last().is_some_and(|(_, d)| *d);
        for column in &primary.columns {
            if total_order.iter().all(|(c, _)| c != column) {
                total_order.push((column.clone(), is_descending));
            }
        }
        let is_ascii = total_order.iter().all(|(c, _)| c.is_ascii());
        let key = KeyLiterals::of_primary_key(&alias, &table.definition).filter(|_| is_ascii)?;
        Some(Leading {
            of,
            table: table.name.clone(),
            alias,
            total_order,
            key: key.expression,
        })
    }
}

impl Leading {
    /// `None` if the shards do not get all conditions of the table with these values.
    pub(super) fn route(&self, tables: &[Copied], args: &Args<'_>) -> Option<LeadingRoute> {
        let copied = tables.iter().find(|t| t.table.name == self.table)?;
        let is_exact = matches!(&copied.fetches[..], [only] if only.is_exact);
        let wanted = rows_of(&self.of.first, args).filter(|n| is_exact && *n <= WANTED_MAX)?;
        let mut answer = FilterText::plain(format!("SELECT {} FROM ", self.key));
        for tokens in [Some(self.of.from), self.of.conditions]
            .into_iter()
            .flatten()
        {
            let part = FilterText::part(tokens, args);
            answer.text.extend([&part.text[..], b"\n"].concat());
            answer.params.extend(part.params);
        }
        answer.text.extend(self.first(wanted).into_bytes());
        Some(LeadingRoute {
            plan: self.clone(),
            wanted,
            answer,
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

    pub(super) fn sorts_texts(&self) -> bool {
        self.plan.of.first.sorts_texts
    }

    /// Gives the keys of the first rows of its copy, in UTF-8. Each shard has sent as many, so they are the
    /// first of all.
    pub fn first_keys(&self, rows: u64) -> String {
        let Leading { key, table, .. } = &self.plan;
        let table = quote_qualified(&table.database, &table.table);
        let (alias, first) = (quote_name(&self.plan.alias), self.plan.first(rows));
        format!("SELECT {key} FROM {table} AS {alias} {first}")
    }
}

impl GatherRoute {
    /// The same with some first rows of its leading table.
    pub fn led_by(&self, part: LeadingRows) -> Self {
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
