//! What is copied with the values of one execution, from which shards, and where to.

use super::fetch::TableFetch;
use super::leading::LeadingRoute;
use super::schedule::TableRead;
use super::searches::{self, Searches};
use super::{Gather, GatherTable, Rows, locking};
use crate::Refusal;
use crate::analyze::link::Link;
use crate::plan::forward::{RouteContext, Shards};
use catalog::{ShardId, TableName};
use errors::ReadError;
use sql::TokenRange;
use sql::ident::{quote_name, quote_qualified};
use sql::splice::excerpt;
use std::collections::BTreeSet;

// Another connection would wait for the session's lock, or miss that a temporary sequence hides this one.
const SEQUENCE_OF_SESSION: &str =
    "it uses a sequence, and the session has locked or temporary tables";

/// A table with what is copied of it for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Copied {
    /// The table.
    pub table: GatherTable,
    /// Where its rows come from.
    pub shards: Shards,
    /// Which of them; none if the statement only has a word that is the table's name.
    pub fetches: Vec<TableFetch>,
    /// The locking clause that they are read with; empty for none.
    pub lock: Vec<u8>,
    /// The other shards, for exclusive locks on a reference table.
    pub also_locked_on: Shards,
    /// The PARTITION clause that they are read with; empty for none.
    pub partitions: String,
    /// The fetches without conditions that need the session, if there are such.
    quiet: Option<Vec<TableFetch>>,
    /// A shard has objected to a read of it.
    pub(super) is_held_back: bool,
}

impl Copied {
    /// The table as FROM names it on a shard.
    pub fn on_shards(&self) -> String {
        let name = &self.table.name;
        let table = quote_qualified(&name.database, &name.table);
        format!("{table} {}", self.partitions)
            .trim_end()
            .to_string()
    }

    /// True if its rows are read with SKIP LOCKED.
    pub fn skips_locked(&self) -> bool {
        self.table.lock.is_some_and(|lock| lock.skips)
    }

    /// No conditions go ahead.
    pub(in crate::plan) fn take_all_rows(&mut self) {
        (self.fetches, self.quiet) = (vec![TableFetch::default()], None);
    }

    /// True if shards get conditions that need the session's settings and clock. Should one of them warn or
    /// fail, [`GatherRoute::hold_back`] says what to copy instead.
    pub fn needs_session(&self) -> bool {
        self.fetches.iter().any(|f| f.needs_session)
    }

    /// What reads the values that its copy has in the column of a link, and how many these may be. It gives
    /// one more where they are too many.
    pub fn values_of(&self, link: &Link, keys_max: usize) -> (String, usize) {
        let (which, max) = match link.is_scalar {
            true => ("ALL", 1),
            false => ("DISTINCT", keys_max),
        };
        let (column, table) = (quote_name(&link.from.1), self.with_partners(&link.from.1));
        let limit = max.saturating_add(1);
        (
            format!("SELECT {which} {column} FROM {table} LIMIT {limit}"),
            max,
        )
    }

    /// The rows of its copy whose partners in other tables are needed, as a table of FROM. Of the first rows
    /// of each shard, those of all shards do.
    fn with_partners(&self, column: &str) -> String {
        let name = &self.table.name;
        let table = quote_qualified(&name.database, &name.table);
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

/// What is copied for one execution, and where to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GatherRoute {
    /// Where the statement runs.
    pub scratch: ShardId,
    /// Each table.
    pub tables: Vec<Copied>,
    /// Conditions that the shards judge, and copies cannot.
    pub searches: Searches,
    /// Some first rows of one table may do.
    pub leading: Option<LeadingRoute>,
}

impl GatherRoute {
    /// Keeps the conditions that need the session from the shards of a table: the statement itself has to
    /// see the rows that it warns of, or fails at. Nor are they made to use an index, which one may lack.
    pub fn hold_back(&mut self, table: &TableName) {
        for copied in self.tables.iter_mut().filter(|t| t.table.name == *table) {
            if let Some(quiet) = copied.quiet.take() {
                copied.fetches = quiet;
            }
            copied.is_held_back = true;
        }
        self.leading = None;
    }

    /// For a session with a max_sort_length of its own: shards, which sort by the usual one, would take other
    /// rows for the first.
    pub fn keep_limits_by_texts(&mut self) {
        for copied in &mut self.tables {
            let all = copied
                .fetches
                .iter_mut()
                .chain(copied.quiet.iter_mut().flatten());
            for fetch in all.filter(|f| f.sorts_texts) {
                (fetch.first, fetch.is_total) = (None, false);
            }
        }
        self.leading.take_if(|l| l.sorts_texts());
    }

    /// True if rows of a read are locked while they are copied.
    pub fn locks_rows(&self) -> bool {
        self.tables.iter().any(|t| !t.lock.is_empty())
    }

    /// Where the PARTITION clauses stand that the shards get.
    pub fn partition_clauses(&self) -> Vec<TokenRange> {
        let tables = self.tables.iter();
        tables.flat_map(|t| t.table.partitions.clone()).collect()
    }

    /// All reads from shards, before any has made another smaller.
    pub fn reads(&self) -> impl Iterator<Item = TableRead<'_>> {
        let read = self.tables.iter().filter(|t| t.table.computed().is_none());
        read.flat_map(|t| t.fetches.iter().map(move |fetch| TableRead::of(t, fetch)))
    }

    /// All shards that rows come from, and the one that they go to.
    pub fn shards<C: FromIterator<ShardId>>(&self) -> C {
        let sources = self.tables.iter().flat_map(|t| t.shards.iter());
        let mut all: BTreeSet<ShardId> = sources.copied().collect();
        all.insert(self.scratch);
        all.into_iter().collect()
    }
}

impl Gather {
    /// The tables alone, to see what a query gives.
    pub fn without_rows(&self, cx: &RouteContext<'_>) -> Result<GatherRoute, Refusal> {
        let mut route = self.with_any_limit().route(cx)?;
        for copied in &mut route.tables {
            copied.fetches.clear();
        }
        Ok(route)
    }

    /// Decides where rows come from with these values. The statement runs where most tables have rows.
    pub fn route(&self, cx: &RouteContext<'_>) -> Result<GatherRoute, Refusal> {
        let all: Shards = cx.catalog.shards.keys().copied().collect();
        let any = all.first().copied().ok_or_else(crate::plan::no_shards)?;
        let mut tables = Vec::new();
        for table in &self.tables {
            let mut shards = Shards::new();
            match &table.rows {
                Rows::Computed(_, shard) => shards.push(*shard),
                Rows::Fixed(shard) => shards.push(*shard),
                Rows::Anywhere => shards.push(any),
                Rows::Keyed(keyed) => keyed.shards(&cx.args, &mut shards),
            }
            shards.sort_unstable();
            shards.dedup();
            if shards.is_empty() {
                // No partition holds such a key; any shard of the table knows its columns.
                let own = table.sharding().and_then(|s| s.shards().first());
                shards.push(*own.unwrap_or(&any));
            }
            tables.push(table.copied(shards, cx));
        }
        let has_rows = |t: &&Copied, s: &ShardId| t.shards.contains(s);
        let count = |s: &ShardId| tables.iter().filter(|t| has_rows(t, s)).count();
        let scratch = all.iter().rev().max_by_key(|s| count(s)).copied();
        let scratch = self.place.or(scratch).unwrap_or(any);
        if !self.searches.can_be_sent(&cx.args) {
            let (why, block) = (self.why.clone(), searches::NOT_SENT.to_string());
            return Err(ReadError::CannotGather { why, block }.into());
        }
        if self.draws && (cx.session.locked_tables || cx.session.may_have_temporary) {
            let (why, block) = (self.why.clone(), SEQUENCE_OF_SESSION.to_string());
            return Err(ReadError::CannotGather { why, block }.into());
        }
        let searches = self.searches.clone();
        let leading = self.leading.as_ref();
        let leading = leading.and_then(|l| l.route(&tables, &cx.args));
        let takes_first = |t: &Copied| t.fetches.iter().any(|f| f.first.is_some());
        if self.skips_to_limit && leading.is_none() && !tables.iter().any(takes_first) {
            let (why, block) = (self.why.clone(), locking::BEYOND_LIMIT.to_string());
            return Err(ReadError::CannotGather { why, block }.into());
        }
        Ok(GatherRoute {
            leading,
            scratch,
            tables,
            searches,
        })
    }

    /// Where it would run, whatever its LIMIT turns out to be.
    pub(in crate::plan) fn scratch(&self, cx: &RouteContext<'_>) -> Option<ShardId> {
        Some(self.with_any_limit().route(cx).ok()?.scratch)
    }

    fn with_any_limit(&self) -> Self {
        Self {
            skips_to_limit: false,
            ..self.clone()
        }
    }

    /// The route of a join with LIMIT and SKIP LOCKED, if it locks no more than the first rows of one table
    /// and their partners.
    pub(in crate::plan) fn claiming(&self, cx: &RouteContext<'_>) -> Option<GatherRoute> {
        let may_copy = !cx.session.cursor && !cx.session.has_no_copies;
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
    fn copied(&self, shards: Shards, cx: &RouteContext<'_>) -> Copied {
        let args = &cx.args;
        // Repeats are found by a second use of the table, which LOCK TABLES does not allow.
        let locked = self.uses.as_ref().filter(|_| cx.session.locked_tables);
        let locked = locked.map(|uses| uses.with_repeats());
        let fetches = |with_session| match locked.as_ref().or(self.uses.as_ref()) {
            Some(uses) => uses.fetches(args, with_session),
            None => vec![TableFetch::default()],
        };
        let words = |at: Option<&TokenRange>| {
            at.map_or_else(Vec::new, |at| excerpt(args.text, args.tokens, *at).to_vec())
        };
        let is_everywhere = self.is_exclusive && matches!(self.rows, Rows::Anywhere);
        let others = cx.catalog.shards.keys().copied();
        let others = others.filter(|s| is_everywhere && !shards.contains(s));
        let lock = self.lock.map(|lock| lock.words(args.text, args.tokens));
        let mut copied = Copied {
            also_locked_on: others.collect(),
            table: self.clone(),
            shards,
            fetches: fetches(true),
            lock: match self.is_shared {
                true => b"LOCK IN SHARE MODE".to_vec(),
                false => lock.unwrap_or_default(),
            },
            partitions: String::from_utf8_lossy(&words(self.partitions.first())).into_owned(),
            quiet: None,
            is_held_back: false,
        };
        copied.quiet = copied.needs_session().then(|| fetches(false));
        copied
    }
}
