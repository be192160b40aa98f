//! Binds the fetches of a gather: their conditions, order and limit.

use crate::analyze::distinct_pushdown::DistinctPushdown;
use crate::analyze::instance::TableInstanceId;
use crate::analyze::limit_pushdown::LimitPushdown;
use crate::analyze::predicate_pushdown::PushdownPredicate;
use crate::analyze::semi_join::SemiJoin;
use crate::bind::args::Args;
use crate::bind::filter::FilterText;
use crate::plan::select::gather::fetch::{TableUse, TableUses};
use crate::plan::select::gather::full_text::FullTextPredicates;
use catalog::TableName;
use sql::ident::quote_name;
use sql::splice::Splices;
use sql::{Token, TokenKind};
use std::collections::BTreeSet;

/// The invisible column of a temporary table that holds the relevance of its rows.
pub const RELEVANCE_COLUMN: &str = "__shardwright_relevance";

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
    /// Undoes [`Self::push_distinct`].
    pub(super) fn without_distinct(&self) -> Self {
        let mut all = self.clone();
        all.0.iter_mut().for_each(|own| own.distinct = None);
        all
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
        let mut sent = Vec::new();
        let mut needs_session = false;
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

impl FullTextPredicates {
    /// False if a search cannot be pushed down with these values.
    pub(super) fn can_push_down(&self, args: &Args<'_>) -> bool {
        self.all().all(|r| FilterText::of(r, args).is_some())
    }

    /// The expression to fetch into [`RELEVANCE_COLUMN`] of `table`, if the statement sorts by one.
    pub(super) fn relevance_of(&self, table: &TableName, args: &Args<'_>) -> Option<FilterText> {
        let (_, search) = self.relevance.as_ref().filter(|(of, _)| of == table)?;
        FilterText::of(search, args)
    }

    /// The statement without these searches, keeping all its parameters; `None` if there are none.
    pub fn strip_pushed_down(&self, text: &[u8], tokens: &[Token]) -> Option<Vec<u8>> {
        if self.is_empty() {
            return None;
        }
        let always = |search: &PushdownPredicate| {
            let inside = tokens.get(search.tokens.start as usize..search.tokens.end as usize)?;
            let params = inside.iter().filter(|t| t.kind == TokenKind::Param).count();
            Some(format!(" (TRUE{}) ", " OR ? IS NULL".repeat(params)))
        };
        let mut splices = Splices::default();
        for search in &self.filters {
            splices.replace(search.tokens.bytes(tokens), always(search)?);
        }
        if let Some((_, search)) = &self.relevance {
            let value = format!(" IF({}, {RELEVANCE_COLUMN}, 0) ", always(search)?);
            splices.replace(search.tokens.bytes(tokens), value);
        }
        // A column may be named after the text of a subquery.
        splices.keep_column_names(text, tokens);
        Some(splices.apply(text))
    }
}
