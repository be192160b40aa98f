//! Plans fetches: the reads that fill a temporary table with the rows needed by one or more references to the
//! table.

use crate::analyze::Analysis;
use crate::analyze::distinct_pushdown::DistinctPushdown;
use crate::analyze::implied_predicates::ImpliedPredicate;
use crate::analyze::instance::TableInstanceId;
use crate::analyze::limit_pushdown::LimitPushdown;
use crate::analyze::predicate_pushdown::PushdownPredicate;
use crate::analyze::semi_join::SemiJoin;
use crate::args::Args;
use crate::plan::select::filter::FilterText;
use catalog::{SameName, Table, TableName};
use sql::ident::{quote_name, quote_qualified};
use std::collections::BTreeSet;

/// The maximum number of references to one table whose predicates are combined.
const USES_MAX: usize = 16;

/// The rows that one instance of a table needs.
#[derive(Debug, Clone, PartialEq, Eq)]
struct TableUse {
    instance: TableInstanceId,
    /// The instance belongs to a view's query, so the statement's analysis does not know it.
    is_in_view: bool,
    /// Other instances that need only these rows.
    followers: Vec<TableInstanceId>,
    pushdown_predicates: Vec<PushdownPredicate>,
    implied_predicates: Vec<ImpliedPredicate>,
    links: Vec<SemiJoin>,
    first: Option<LimitPushdown>,
    /// DISTINCT pushdown: duplicate rows are not needed. The string is the quoted table name.
    distinct: Option<(DistinctPushdown, String)>,
}

/// All references to a table in a statement. A row is fetched if any of them needs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TableUses(Vec<TableUse>);

/// One read of a table, with the values of one execution.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TableFetch {
    /// The instances whose rows are complete after this fetch.
    pub serves: Vec<TableInstanceId>,
    /// The pushed-down predicate; `None` for all rows.
    pub filter: Option<FilterText>,
    /// Semi-joins with other tables, whose values may reduce the rows.
    pub links: Vec<SemiJoin>,
    /// The pushed-down ORDER BY and LIMIT, if the first rows of each shard suffice.
    pub first: Option<String>,
    /// The order has no ties, so the statement uses exactly the first rows of the temporary table.
    pub is_total: bool,
    /// The order includes a string column.
    pub sorts_strings: bool,
    /// The filter depends on the session's settings and clock, and may raise a warning or an error on a
    /// shard.
    pub needs_session: bool,
    /// The filter includes all predicates of its instances.
    pub is_exact: bool,
    /// The TIMESTAMP columns that the filter tests.
    pub timestamps: BTreeSet<String>,
    /// The filter keeps only one row of each set of duplicates.
    pub removes_duplicates: bool,
    /// For the leading table of a join: another table is fetched first if it has at most this many rows.
    pub yields_to: Option<u64>,
}

impl TableUses {
    /// Collects the references to `table`; `None` if all rows are needed. Set `beyond_limit` if rows that
    /// LIMIT excludes matter too.
    pub(super) fn of(
        a: &Analysis<'_>,
        links: &[SemiJoin],
        table: &Table,
        beyond_limit: bool,
    ) -> Option<Self> {
        let is_use = |i: &usize| a.instances[*i].table().is_some_and(|t| t.id == table.id);
        let instances: Vec<_> = (0..a.instances.len()).filter(is_use).collect();
        if instances.len() > USES_MAX || !a.is_understood || a.doubt.is_some() {
            return None;
        }
        let is_alone = instances.len() == 1;
        // If a row changes between two fetches and arrives twice, the primary key turns that into an error.
        let has_key = table
            .definition
            .unique_keys
            .iter()
            .any(|k| k.name == "PRIMARY");
        let uses = instances.into_iter().map(|instance| {
            let leads_here = |l: &&SemiJoin| l.to.0 == instance && (is_alone || has_key);
            TableUse {
                instance,
                is_in_view: false,
                followers: Vec::new(),
                pushdown_predicates: a.pushdown_predicates(instance),
                implied_predicates: a.implied_predicates(instance),
                links: links.iter().filter(leads_here).cloned().collect(),
                // Rows fetched for another reference could tie with the first rows, and lack their join
                // matches.
                first: a
                    .limit_pushdown(instance)
                    .filter(|_| is_alone && !beyond_limit),
                distinct: None,
            }
        });
        Some(Self(uses.collect()))
    }

    /// Adapts the references of a view's query to a statement that reads the view. Their instances are
    /// renumbered from `first_instance`, and their predicates, which refer to the view's text, are replaced.
    pub(super) fn into_statement(
        mut self,
        first_instance: TableInstanceId,
        predicates_of: impl Fn(TableInstanceId) -> Vec<PushdownPredicate>,
    ) -> Self {
        for own in &mut self.0 {
            own.pushdown_predicates = predicates_of(own.instance);
            (own.implied_predicates, own.first) = (Vec::new(), None);
            own.instance += first_instance;
            own.is_in_view = true;
            for link in &mut own.links {
                link.from.0 += first_instance;
                link.to.0 += first_instance;
            }
        }
        self
    }

    /// The limit pushdown of an instance, if it has one.
    pub(super) fn limit_of(&mut self, instance: TableInstanceId) -> Option<&mut LimitPushdown> {
        self.0
            .iter_mut()
            .find(|u| u.instance == instance)?
            .first
            .as_mut()
    }

    /// Enables DISTINCT pushdown, for non-locking reads only. References with a semi-join are exempt: a
    /// lookup is faster than grouping the whole table.
    pub(super) fn push_distinct(&mut self, a: &Analysis<'_>, table: &TableName) {
        for own in self
            .0
            .iter_mut()
            .filter(|u| u.links.is_empty() && u.first.is_none() && !u.is_in_view)
        {
            let name = quote_qualified(&table.database, &table.table);
            own.distinct = a.distinct_pushdown(own.instance).map(|rows| (rows, name));
        }
    }

    /// Undoes [`Self::push_distinct`].
    pub(super) fn without_distinct(&self) -> Self {
        let mut all = self.clone();
        all.0.iter_mut().for_each(|own| own.distinct = None);
        all
    }

    /// Removes instances that need no fetched rows, and returns the remaining ones; `None` if a view uses
    /// the table.
    pub(super) fn remove(
        &mut self,
        a: &Analysis<'_>,
        removed: &[TableInstanceId],
    ) -> Option<Vec<TableInstanceId>> {
        if self.0.iter().any(|u| u.is_in_view) {
            return None;
        }
        self.0.retain(|u| !removed.contains(&u.instance));
        for own in &mut self.0 {
            own.links.retain(|l| !removed.contains(&l.from.0));
        }
        if let [only] = &mut self.0[..] {
            only.first = a.limit_pushdown(only.instance);
        }
        Some(self.0.iter().map(|u| u.instance).collect())
    }

    /// Keeps only the reference `leader` if all others are joined to it on the full primary key and so need
    /// no further rows. Returns false otherwise.
    pub(super) fn follow(&mut self, a: &Analysis<'_>, leader: TableInstanceId) -> bool {
        let table = a.instances[leader].table();
        let mut keys = table.into_iter().flat_map(|t| &t.definition.unique_keys);
        let Some(primary) = keys.find(|k| k.name == "PRIMARY") else {
            return false;
        };
        // Two references to a CTE could each supply part of the key.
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

    /// Builds the fetches for one execution: one per reference if semi-joins may help, otherwise one for all.
    /// Session-dependent predicates are pushed down only if `with_session` is set.
    pub(super) fn fetches(&self, args: &Args<'_>, with_session: bool) -> Vec<TableFetch> {
        let each = Vec::from_iter(self.0.iter().map(|u| u.fetch(args, with_session)));
        let needs_all = |f: &TableFetch| f.filter.is_none() && f.links.is_empty();
        let is_linked = each.iter().any(|f| !f.links.is_empty());
        if each.len() < 2 || is_linked && !each.iter().any(needs_all) {
            return each;
        }
        let needs_session = each.iter().any(|f| f.needs_session);
        let timestamps = each.iter().flat_map(|f| f.timestamps.clone()).collect();
        let removes_duplicates = each.iter().any(|f| f.removes_duplicates);
        let filters: Option<Vec<_>> = each.into_iter().map(|f| f.filter).collect();
        vec![TableFetch {
            serves: self.0.iter().map(|u| u.instance).collect(),
            needs_session: needs_session && filters.is_some(),
            filter: filters.and_then(|all| FilterText::joined(all, " OR ")),
            timestamps,
            removes_duplicates,
            ..TableFetch::default()
        }]
    }
}

impl TableUse {
    fn fetch(&self, args: &Args<'_>, with_session: bool) -> TableFetch {
        let (mut sent, mut needs_session) = (Vec::new(), false);
        let mut timestamps = BTreeSet::new();
        for r in &self.pushdown_predicates {
            if let Some(safe) = FilterText::of(r, args) {
                sent.push(safe);
            } else if with_session && let Some(computed) = FilterText::in_session(r, args) {
                sent.push(computed);
                needs_session = true;
                timestamps.extend(r.timestamps.iter().cloned());
            }
        }
        let is_exact = sent.len() == self.pushdown_predicates.len();
        let first = self.first.as_ref().filter(|_| is_exact);
        sent.extend(self.implied_predicates.iter().filter_map(|arms| {
            let arm = |all: &Vec<_>| {
                FilterText::joined(
                    all.iter().filter_map(|r| FilterText::of(r, args)).collect(),
                    " AND ",
                )
            };
            FilterText::joined(arms.iter().map(arm).collect::<Option<_>>()?, " OR ")
        }));
        let mut filter = FilterText::joined(sent, " AND ");
        if let Some((rows, table)) = self.distinct.as_ref().filter(|_| is_exact) {
            filter = Some(first_of_each(rows, table, filter));
        }
        TableFetch {
            serves: [&[self.instance][..], &self.followers].concat(),
            filter,
            links: self.links.clone(),
            first: first.and_then(|f| Some(order_and_limit(&f.order, rows_of(f, args)?))),
            is_total: first.is_some_and(|first| first.is_total),
            sorts_strings: first.is_some_and(|first| first.sorts_strings),
            needs_session,
            is_exact,
            timestamps,
            removes_duplicates: is_exact && self.distinct.is_some(),
            yields_to: None,
        }
    }
}

/// The condition that selects the first row of each set of duplicates among the rows that match `filter`.
fn first_of_each(rows: &DistinctPushdown, table: &str, filter: Option<FilterText>) -> FilterText {
    let value = |(name, is_text): &(String, bool)| {
        if *is_text {
            format!("CAST({} AS BINARY)", quote_name(name))
        } else {
            quote_name(name)
        }
    };
    let values = Vec::from_iter(rows.columns.iter().map(value)).join(", ");
    let key = Vec::from_iter(rows.key.iter().map(|c| quote_name(c))).join(", ");
    let by = |words: &str| {
        if values.is_empty() {
            String::new()
        } else {
            format!("{words} BY {values}")
        }
    };
    let (items, tail) = if rows.has_integer_key {
        (
            format!("MIN({key}) AS {key}"),
            format!("{}) AS first_rows", by(" GROUP")),
        )
    } else {
        (
            format!(
                "{key}, ROW_NUMBER() OVER ({} ORDER BY {key}) AS __shardwright_n",
                by("PARTITION")
            ),
            ") AS first_rows WHERE __shardwright_n = 1".to_string(),
        )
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

/// LIMIT plus OFFSET.
pub(super) fn rows_of(first: &LimitPushdown, args: &Args<'_>) -> Option<u64> {
    // Servers differ in how EXISTS treats LIMIT 0.
    let limit = first.limit.map_or(Some(1), |n| args.count(n))?.max(1);
    limit.checked_add(first.offset.map_or(Some(0), |n| args.count(n))?)
}

/// Formats ORDER BY and LIMIT. `order` lists columns, each with true for DESC.
pub(super) fn order_and_limit(order: &[(String, bool)], rows: u64) -> String {
    let item = |(column, is_descending): &(String, bool)| {
        quote_name(column) + if *is_descending { " DESC" } else { "" }
    };
    let order: Vec<String> = order.iter().map(item).collect();
    if order.is_empty() {
        format!("LIMIT {rows}")
    } else {
        format!("ORDER BY {} LIMIT {rows}", order.join(", "))
    }
}
