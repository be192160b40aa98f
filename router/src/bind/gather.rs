//! Routes a gather for one execution: the rows to fetch, the source shards and the gather shard.

mod ambiguous_timestamp;
pub mod estimate;
pub mod fetch;
pub mod leading_table;
pub mod locking_limit;
pub(super) mod node;
pub mod reference_row_locks;
pub mod schedule;

use self::fetch::TableFetch;
use self::leading_table::LeadingRoute;
use self::schedule::TableRead;
use crate::Refusal;
use crate::analyze::semi_join::SemiJoin;
use crate::bind::context::RouteContext;
use crate::bind::filter::FilterText;
use crate::plan::Shards;
use crate::plan::select::gather::full_text::{self, FullTextPredicates};
use crate::plan::select::gather::tie_breakers::TieBreakers;
use crate::plan::select::gather::{Gather, GatherTable, RowLocation, locking};
use crate::plan::select::repartition::Partitioning;
use crate::plan::select::strategy::Strategy;
use catalog::{Capability, ShardId, TableName};
use errors::ReadError;
use sql::ident::quote_name;
use std::collections::BTreeSet;

// Another connection would block on the session's lock, or miss a temporary sequence that shadows this one.
const SEQUENCE_OF_SESSION: &str =
    "it uses a sequence, and the session has locked or temporary tables";

/// A table and its fetches for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GatherTableRoute {
    /// The planned table.
    pub table: GatherTable,
    /// The source shards.
    pub shards: Shards,
    /// The reads to run; empty if the statement merely contains a word that matches the table's name.
    pub fetches: Vec<TableFetch>,
    /// The locking clause of the fetches; empty for none.
    pub lock: Vec<u8>,
    /// The other shards to lock on, for exclusive locks on a reference table.
    pub also_locked_on: Shards,
    /// The full-text search whose relevance is fetched after the columns, if the statement sorts by it.
    pub relevance: Option<FilterText>,
    /// Fallback fetches without the session-dependent predicates, if there are any.
    fallback_fetches: Option<Vec<TableFetch>>,
    /// A fetch of this table raised a warning or an error on a shard.
    pub(super) pushdown_failed: bool,
}

impl GatherTableRoute {
    /// True if the rows are read with SKIP LOCKED.
    pub fn skips_locked(&self) -> bool {
        self.table.lock.is_some_and(|lock| lock.skips)
    }

    /// The fetches, including those of the fallback.
    pub(super) fn all_fetches_mut(&mut self) -> impl Iterator<Item = &mut TableFetch> {
        self.fetches
            .iter_mut()
            .chain(self.fallback_fetches.iter_mut().flatten())
    }

    /// Disables all pushdown for this table.
    pub(super) fn fetch_all_rows(&mut self) {
        self.fetches = vec![TableFetch::default()];
        self.fallback_fetches = None;
    }

    /// True if a pushed-down predicate depends on the session's settings and clock. If it raises a warning or
    /// an error, [`GatherRoute::disable_session_pushdown`] provides the fallback.
    pub fn needs_session(&self) -> bool {
        self.fetches.iter().any(|f| f.needs_session)
    }

    /// The query for the lookup keys of `link` in the temporary table, and the maximum number of keys. The
    /// query returns one extra row if there are too many.
    pub fn lookup_keys_query(&self, link: &SemiJoin, keys_max: usize) -> (String, usize) {
        let (which, max) = if link.is_scalar {
            ("ALL", 1)
        } else {
            ("DISTINCT", keys_max)
        };
        let column = quote_name(&link.from.1);
        let table = self.lookup_source(&link.from.1);
        let limit = max.saturating_add(1);
        (
            format!("SELECT {which} {column} FROM {table} LIMIT {limit}"),
            max,
        )
    }

    /// A FROM item for the rows of the temporary table whose join matches are needed. With limit pushdown,
    /// the first rows overall suffice.
    fn lookup_source(&self, column: &str) -> String {
        let name = &self.table.name;
        let table = name.quoted();
        match &self.fetches[..] {
            [
                TableFetch {
                    first: Some(first),
                    is_total: true,
                    ..
                },
            ] => {
                format!(
                    "(SELECT {} FROM {table} {first}) AS first_rows",
                    quote_name(column)
                )
            }
            _ => table,
        }
    }
}

/// A gather with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GatherRoute {
    /// The shard that holds the temporary tables and runs the statement.
    pub gather_shard: ShardId,
    /// The tables to gather.
    pub tables: Vec<GatherTableRoute>,
    /// Full-text predicates, which the shards evaluate because temporary tables cannot.
    pub searches: FullTextPredicates,
    /// The columns that complete the order of a join with LIMIT.
    pub tie_breakers: Option<TieBreakers>,
    /// Set if the first rows of the join's leading table may suffice.
    pub leading: Option<LeadingRoute>,
    /// Set if the rows are repartitioned among shards, of which `gather_shard` is the first.
    pub partitioning: Option<Partitioning>,
}

impl GatherRoute {
    /// Stops pushing down session-dependent predicates for `table`: the statement itself must see the rows
    /// that raise a warning or an error. Also drops index hints, since a shard may lack the index.
    pub fn disable_session_pushdown(&mut self, table: &TableName) {
        for copied in self.tables.iter_mut().filter(|t| t.table.name == *table) {
            if let Some(fallback_fetches) = copied.fallback_fetches.take() {
                copied.fetches = fallback_fetches;
            }
            copied.pushdown_failed = true;
        }
        self.leading = None;
    }

    /// Disables limit pushdown for string sort orders, for a session with its own `max_sort_length`: the
    /// shards sort with the default length and would return different first rows.
    pub fn disable_string_limit_pushdown(&mut self) {
        for copied in &mut self.tables {
            for fetch in copied.all_fetches_mut().filter(|f| f.sorts_strings) {
                fetch.first = None;
                fetch.is_total = false;
            }
        }
        self.leading.take_if(|l| l.sorts_strings());
    }

    /// True if a query's rows are locked as they are fetched.
    pub fn locks_rows(&self) -> bool {
        self.tables.iter().any(|t| !t.lock.is_empty())
    }

    /// All reads from the shards, before any semi-join reduction.
    pub fn reads(&self) -> impl Iterator<Item = TableRead<'_>> {
        let read = self.tables.iter().filter(|t| t.table.computed().is_none());
        read.flat_map(|t| t.fetches.iter().map(move |fetch| TableRead::of(t, fetch)))
    }

    /// The source shards and the gather shard.
    pub fn shards<C: FromIterator<ShardId>>(&self) -> C {
        let sources = self.tables.iter().flat_map(|t| t.shards.iter());
        let mut all: BTreeSet<ShardId> = sources.copied().collect();
        all.extend(self.destinations());
        all.into_iter().collect()
    }
}

impl Gather {
    /// A route that creates empty temporary tables, to obtain a query's result metadata.
    pub fn without_rows(&self, cx: &RouteContext<'_>) -> Result<GatherRoute, Refusal> {
        let mut route = self.with_any_limit().route(cx)?;
        for copied in &mut route.tables {
            copied.fetches.clear();
        }
        Ok(route)
    }

    /// Routes the gather with the values in `cx`. The gather shard is the one that holds rows of the most
    /// tables.
    pub fn route(&self, cx: &RouteContext<'_>) -> Result<GatherRoute, Refusal> {
        let all: Shards = cx.catalog.shards.keys().copied().collect();
        let any = all.first().copied().ok_or_else(crate::plan::no_shards)?;
        let mut tables = Vec::new();
        for table in &self.tables {
            let mut shards = Shards::new();
            match &table.rows {
                RowLocation::Computed(_, shard) => shards.push(*shard),
                RowLocation::Fixed(shard) => shards.push(*shard),
                RowLocation::Anywhere => shards.push(any),
                RowLocation::Keyed(keyed) => keyed.shards(&cx.args, &mut shards),
            }
            shards.sort_unstable();
            shards.dedup();
            if shards.is_empty() {
                // No partition covers the key; any shard of the table can supply the column definitions.
                let own = table.sharding().and_then(|s| s.shards().first());
                shards.push(*own.unwrap_or(&any));
            }
            tables.push(GatherTableRoute {
                relevance: self.searches.relevance_of(&table.name, &cx.args),
                ..table.route(shards, cx)
            });
        }
        let has_rows = |t: &&GatherTableRoute, s: &ShardId| t.shards.contains(s);
        let count = |s: &ShardId| tables.iter().filter(|t| has_rows(t, s)).count();
        let gather_shard = all
            .iter()
            .rev()
            .filter(|s| cx.catalog.shard_has(**s, Capability::NativeSql))
            .max_by_key(|s| count(s))
            .copied();
        let gather_shard = self.place.or(gather_shard).unwrap_or(any);
        if !self.searches.can_push_down(&cx.args) {
            let why = self.why.clone();
            let block = full_text::NOT_PUSHED_DOWN.to_string();
            return Err(ReadError::CannotGather { why, block }.into());
        }
        if self.uses_sequences && (cx.session.locked_tables || cx.session.may_have_temporary) {
            let why = self.why.clone();
            let block = SEQUENCE_OF_SESSION.to_string();
            return Err(ReadError::CannotGather { why, block }.into());
        }
        let searches = self.searches.clone();
        let leading = self.leading.as_ref();
        let leading = leading.and_then(|l| l.route(&tables, &cx.args));
        let takes_first = |t: &GatherTableRoute| t.fetches.iter().any(|f| f.first.is_some());
        if self.skips_to_limit && leading.is_none() && !tables.iter().any(takes_first) {
            let why = self.why.clone();
            let block = locking::BEYOND_LIMIT.to_string();
            return Err(ReadError::CannotGather { why, block }.into());
        }
        Ok(GatherRoute {
            partitioning: None,
            leading,
            tie_breakers: self.tie_breakers.clone(),
            gather_shard,
            tables,
            searches,
        })
    }

    /// The shard that the gather would run on, regardless of its LIMIT and its full-text search strings.
    pub(super) fn gather_shard(&self, cx: &RouteContext<'_>) -> Option<ShardId> {
        let mut any = self.with_any_limit();
        any.searches = full_text::FullTextPredicates::default();
        Some(any.route(cx).ok()?.gather_shard)
    }

    fn with_any_limit(&self) -> Self {
        Self {
            skips_to_limit: false,
            ..self.clone()
        }
    }

    /// The route for a join with LIMIT and SKIP LOCKED, if it locks only the first rows of one table and
    /// their matches.
    pub(super) fn skip_locked_route(&self, cx: &RouteContext<'_>) -> Option<GatherRoute> {
        let may_copy = !cx.session.cursor && cx.session.choice.allows(Strategy::Gather);
        let is_it = self.skips_to_limit && self.tables.len() > 1 && may_copy;
        let route = is_it.then(|| self.route(cx).ok())??;
        let is_narrow = |read: TableRead<'_>| {
            let leading = route.leading.as_ref();
            let leads = leading.is_some_and(|l| *l.table() == read.copied.table.name);
            leads || read.fetch.first.is_some() || !read.fetch.links.is_empty()
        };
        let are_narrow = route.reads().all(is_narrow);
        are_narrow.then_some(route)
    }
}

impl GatherTable {
    fn route(&self, shards: Shards, cx: &RouteContext<'_>) -> GatherTableRoute {
        let args = &cx.args;
        // DISTINCT pushdown references the table a second time, which LOCK TABLES does not allow.
        let locked = self.uses.as_ref().filter(|_| cx.session.locked_tables);
        let locked = locked.map(|uses| uses.without_distinct());
        let fetches = |with_session| match locked.as_ref().or(self.uses.as_ref()) {
            Some(uses) => uses.fetches(args, with_session),
            None => vec![TableFetch::default()],
        };
        let is_everywhere = self.is_exclusive && matches!(self.rows, RowLocation::Anywhere);
        let others = cx.catalog.shards.keys().copied();
        let others = others.filter(|s| is_everywhere && !shards.contains(s));
        let lock = self.lock.map(|lock| lock.words(args.text, args.tokens));
        let mut copied = GatherTableRoute {
            also_locked_on: others.collect(),
            table: self.clone(),
            shards,
            fetches: fetches(true),
            lock: lock.unwrap_or_default(),
            relevance: None,
            fallback_fetches: None,
            pushdown_failed: false,
        };
        // No row has changed since LOCK TABLES, which allows a view's tables only through the view.
        copied
            .table
            .view_locking
            .take_if(|_| cx.session.locked_tables);
        copied.fallback_fetches = copied.needs_session().then(|| fetches(false));
        copied
    }
}
