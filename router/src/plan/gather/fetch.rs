//! Fetches: the reads that fill the copy of a table, each with the rows that some of its uses need.

use crate::analyze::Analysis;
use crate::analyze::different_rows::DifferentRows;
use crate::analyze::first_rows::FirstRows;
use crate::analyze::instance::TableInstanceId;
use crate::analyze::link::Link;
use crate::analyze::restriction::Restriction;
use crate::args::Args;
use crate::plan::filter::FilterText;
use catalog::{SameName, Table, TableName};
use sql::ident::{quote_name, quote_qualified};
use std::collections::BTreeSet;

/// Uses of one table whose conditions are put together.
const USES_MAX: usize = 16;

/// What one instance of a table needs of its rows.
#[derive(Debug, Clone, PartialEq, Eq)]
struct TableUse {
    instance: TableInstanceId,
    /// Other instances, which need no rows but these.
    followers: Vec<TableInstanceId>,
    restrictions: Vec<Restriction>,
    links: Vec<Link>,
    first: Option<FirstRows>,
    /// Rows that repeat others are not needed; with the table's name, in quotes.
    different: Option<(DifferentRows, String)>,
}

/// All uses of a table in a statement: a row that one of them needs is needed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Uses(Vec<TableUse>);

/// One read of a table for one execution.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TableFetch {
    /// The instances that have all their rows once it is done.
    pub serves: Vec<TableInstanceId>,
    /// Which rows; `None` for all.
    pub filter: Option<FilterText>,
    /// Other tables whose values may make them fewer.
    pub links: Vec<Link>,
    /// ORDER BY and LIMIT, if the first rows of each shard do.
    pub first: Option<String>,
    /// No rows tie in that order: the first ones of the copy are those that the statement uses.
    pub is_total: bool,
    /// That order is by a text.
    pub sorts_texts: bool,
    /// The filter needs the session's settings and clock, and a shard may warn of it or fail.
    pub needs_session: bool,
    /// The filter has all restrictions of its instances.
    pub is_exact: bool,
    /// The TIMESTAMP columns that the filter has conditions on.
    pub timestamps: BTreeSet<String>,
    /// Of rows that repeat each other, the filter takes one.
    pub leaves_repeats: bool,
    /// For the leading table of a join: another table goes first if it has no more rows than this.
    pub yields_to: Option<u64>,
}

impl Uses {
    /// `beyond_limit` if rows that LIMIT leaves out matter too. `None` if all rows are needed.
    pub(super) fn of(
        a: &Analysis<'_>,
        links: &[Link],
        table: &Table,
        beyond_limit: bool,
    ) -> Option<Self> {
        let is_use = |i: &usize| a.instances[*i].table().is_some_and(|t| t.id == table.id);
        let instances: Vec<_> = (0..a.instances.len()).filter(is_use).collect();
        if instances.len() > USES_MAX || !a.is_understood || a.doubt.is_some() {
            return None;
        }
        let is_alone = instances.len() == 1;
        // Should a row change between two fetches and come twice, its key makes that an error.
        let has_key = table
            .definition
            .unique_keys
            .iter()
            .any(|k| k.name == "PRIMARY");
        let uses = instances.into_iter().map(|instance| {
            let leads_here = |l: &&Link| l.to.0 == instance && (is_alone || has_key);
            TableUse {
                instance,
                followers: Vec::new(),
                restrictions: a.restrictions(instance),
                links: links.iter().filter(leads_here).cloned().collect(),
                // Rows of another use could tie with the first ones, and lack their partners.
                first: a.first_rows(instance).filter(|_| is_alone && !beyond_limit),
                different: None,
            }
        });
        Some(Self(uses.collect()))
    }

    /// For a read that locks nothing: rows that repeat others stay behind. Rows that are looked up by their
    /// partners are found faster than the whole table is grouped.
    pub(super) fn leave_repeats(&mut self, a: &Analysis<'_>, table: &TableName) {
        for own in self
            .0
            .iter_mut()
            .filter(|u| u.links.is_empty() && u.first.is_none())
        {
            let name = quote_qualified(&table.database, &table.table);
            own.different = a.different_rows(own.instance).map(|rows| (rows, name));
        }
    }

    /// The same as before [`Self::leave_repeats`].
    pub(super) fn with_repeats(&self) -> Self {
        let mut all = self.clone();
        all.0.iter_mut().for_each(|own| own.different = None);
        all
    }

    /// Takes out instances that get no copies; gives those that are left.
    pub(super) fn remove(
        &mut self,
        a: &Analysis<'_>,
        gone: &[TableInstanceId],
    ) -> Vec<TableInstanceId> {
        self.0.retain(|u| !gone.contains(&u.instance));
        for own in &mut self.0 {
            own.links.retain(|l| !gone.contains(&l.from.0));
        }
        if let [only] = &mut self.0[..] {
            only.first = a.first_rows(only.instance);
        }
        self.0.iter().map(|u| u.instance).collect()
    }

    /// Leaves the use of one instance alone if all others are joined to it by the whole primary key, and so
    /// need no further rows. False if they are not.
    pub(super) fn follow(&mut self, a: &Analysis<'_>, leader: TableInstanceId) -> bool {
        let table = a.instances[leader].table();
        let mut keys = table.into_iter().flat_map(|t| &t.definition.unique_keys);
        let Some(primary) = keys.find(|k| k.name == "PRIMARY") else {
            return false;
        };
        // Two uses of a query of WITH could each give a part of the key.
        if primary.columns.len() > 1 && a.queries.iter().any(|q| !q.ctes.is_empty()) {
            return false;
        }
        let is_joined = |own: &TableUse| {
            primary.columns.iter().all(|column| {
                let mut links = own.links.iter().filter(|l| l.from.0 == leader);
                links.any(|l| l.from.1.is_name(column) && l.to.1.is_name(column))
            })
        };
        let others = self.0.iter().filter(|u| u.instance != leader);
        if !others.clone().all(is_joined) {
            return false;
        }
        let followers = Vec::from_iter(others.map(|u| u.instance));
        self.remove(a, &followers);
        for own in &mut self.0 {
            own.followers.clone_from(&followers);
        }
        true
    }

    /// The fetches with the values of an execution: one for each use where links may help, else one for all.
    /// Conditions that need the session are sent only `with_session`.
    pub(super) fn fetches(&self, args: &Args<'_>, with_session: bool) -> Vec<TableFetch> {
        let each = Vec::from_iter(self.0.iter().map(|u| u.fetch(args, with_session)));
        let needs_all = |f: &TableFetch| f.filter.is_none() && f.links.is_empty();
        let is_linked = each.iter().any(|f| !f.links.is_empty());
        if each.len() < 2 || is_linked && !each.iter().any(needs_all) {
            return each;
        }
        let needs_session = each.iter().any(|f| f.needs_session);
        let timestamps = each.iter().flat_map(|f| f.timestamps.clone()).collect();
        let leaves_repeats = each.iter().any(|f| f.leaves_repeats);
        let filters: Option<Vec<_>> = each.into_iter().map(|f| f.filter).collect();
        vec![TableFetch {
            serves: self.0.iter().map(|u| u.instance).collect(),
            needs_session: needs_session && filters.is_some(),
            filter: filters.and_then(|all| FilterText::joined(all, " OR ")),
            timestamps,
            leaves_repeats,
            ..TableFetch::default()
        }]
    }
}

impl TableUse {
    fn fetch(&self, args: &Args<'_>, with_session: bool) -> TableFetch {
        let (mut sent, mut needs_session) = (Vec::new(), false);
        let mut timestamps = BTreeSet::new();
        for r in &self.restrictions {
            if let Some(quiet) = FilterText::of(r, args) {
                sent.push(quiet);
            } else if with_session && let Some(computed) = FilterText::in_session(r, args) {
                sent.push(computed);
                needs_session = true;
                timestamps.extend(r.timestamps.iter().cloned());
            }
        }
        let is_exact = sent.len() == self.restrictions.len();
        let first = self.first.as_ref().filter(|_| is_exact);
        let mut filter = FilterText::joined(sent, " AND ");
        if let Some((rows, table)) = self.different.as_ref().filter(|_| is_exact) {
            filter = Some(first_of_each(rows, table, filter));
        }
        TableFetch {
            serves: [&[self.instance][..], &self.followers].concat(),
            filter,
            links: self.links.clone(),
            first: first.and_then(|f| Some(order_and_limit(&f.order, rows_of(f, args)?))),
            is_total: first.is_some_and(|first| first.is_total),
            sorts_texts: first.is_some_and(|first| first.sorts_texts),
            needs_session,
            is_exact,
            timestamps,
            leaves_repeats: is_exact && self.different.is_some(),
            yields_to: None,
        }
    }
}

/// The condition for the first of all rows that satisfy `filter` and are equal in some columns.
fn first_of_each(rows: &DifferentRows, table: &str, filter: Option<FilterText>) -> FilterText {
    let value = |(name, is_text): &(String, bool)| match is_text {
        true => format!("CAST({} AS BINARY)", quote_name(name)),
        false => quote_name(name),
    };
    let values = Vec::from_iter(rows.columns.iter().map(value)).join(", ");
    let key = Vec::from_iter(rows.key.iter().map(|c| quote_name(c))).join(", ");
    let by = |words: &str| match values.is_empty() {
        true => String::new(),
        false => format!("{words} BY {values}"),
    };
    let (items, tail) = match rows.has_number_as_key {
        true => (
            format!("MIN({key}) AS {key}"),
            format!("{}) AS first_rows", by(" GROUP")),
        ),
        false => (
            format!(
                "{key}, ROW_NUMBER() OVER ({} ORDER BY {key}) AS __shardwright_n",
                by("PARTITION")
            ),
            ") AS first_rows WHERE __shardwright_n = 1".to_string(),
        ),
    };
    let mut out = FilterText::plain(format!(
        "({key}) IN (SELECT {key} FROM (SELECT {items} FROM {table}"
    ));
    if let Some(filter) = filter {
        out.text.extend_from_slice(b" WHERE ");
        out.text.extend_from_slice(&filter.text);
        out.params = filter.params;
    }
    out.text.extend_from_slice(tail.as_bytes());
    out.text.push(b')');
    out
}

/// The rows of LIMIT and those before them.
pub(super) fn rows_of(first: &FirstRows, args: &Args<'_>) -> Option<u64> {
    // Servers differ in what LIMIT 0 means to EXISTS.
    let limit = first.limit.map_or(Some(1), |n| args.count(n))?.max(1);
    limit.checked_add(first.offset.map_or(Some(0), |n| args.count(n))?)
}

/// `order` has columns, each with true for DESC.
pub(super) fn order_and_limit(order: &[(String, bool)], rows: u64) -> String {
    let item = |(column, is_descending): &(String, bool)| {
        quote_name(column) + if *is_descending { " DESC" } else { "" }
    };
    let order: Vec<String> = order.iter().map(item).collect();
    match order.is_empty() {
        true => format!("LIMIT {rows}"),
        false => format!("ORDER BY {} LIMIT {rows}", order.join(", ")),
    }
}
