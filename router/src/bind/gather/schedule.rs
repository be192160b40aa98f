//! Schedules the fetches of a gather as lookup joins: the smallest fetch runs first, and its values select
//! the rows of the next. This state machine does no I/O; the proxy runs each step and reports the result.

use super::{GatherRoute, GatherTableRoute};
use crate::analyze::instance::TableInstanceId;
use crate::analyze::semi_join::SemiJoin;
use crate::bind::filter::FilterText;
use crate::bind::gather::estimate::{LockScope, ReadEstimate, first_to_read};
use crate::bind::gather::fetch::{RELEVANCE_COLUMN, TableFetch};
use crate::bind::key_set::KeySet;
use crate::plan::Shards;
use crate::plan::select::gather::NO_LIMIT;
use crate::plan::select::gather::view_locks::ViewLocking;
use catalog::ShardId;
use sql::ident::quote_name;
use std::collections::BTreeMap;

/// The maximum size of the key sets in all fetches of one table; well below the 16 MiB default of
/// `max_allowed_packet`.
pub const KEY_SET_BYTES_MAX: usize = 2 << 20;

/// The instance of a read, its number of shards, whether it has a predicate, and its ORDER BY and LIMIT.
pub type EstimateKey = (TableInstanceId, usize, bool, Option<String>);

/// The next step for the executor.
#[derive(Debug)]
pub enum FetchStep<'r> {
    /// Read the link column's values from this temporary table, and pass them to
    /// [`FetchSchedule::record_keys`].
    Keys(&'r GatherTableRoute, &'r SemiJoin),
    /// Estimate the rows of a read, and pass the result to [`FetchSchedule::record_estimate`].
    Estimate(TableRead<'r>),
    /// Fetch the rows of a read into the temporary table.
    Copy(TableRead<'r>),
}

/// A fetch, narrowed by the lookup keys known so far.
#[derive(Debug, Clone)]
pub struct TableRead<'r> {
    /// The table to read.
    pub copied: &'r GatherTableRoute,
    /// The shards that may hold matching rows.
    pub shards: Shards,
    /// The predicate; `None` for all rows.
    pub filter: Option<FilterText>,
    pub(super) fetch: &'r TableFetch,
    /// Once the first rows overall are locked: the primary key condition that selects them on each shard.
    pub(super) locked: Vec<(ShardId, String)>,
    /// The filter contains lookup keys from other tables.
    is_looked_up: bool,
    /// The pushed-down ORDER BY and LIMIT.
    first: Option<&'r str>,
    /// The derived table that is read instead of a view.
    expansion: Option<String>,
}

impl<'r> TableRead<'r> {
    /// The read for a fetch, before any lookup keys are known.
    pub fn of(copied: &'r GatherTableRoute, fetch: &'r TableFetch) -> Self {
        Self {
            copied,
            shards: copied.shards.clone(),
            filter: fetch.filter.clone(),
            fetch,
            locked: Vec::new(),
            is_looked_up: false,
            first: fetch.first.as_deref(),
            expansion: None,
        }
    }

    /// This read of a view that the server does not merge, so that it locks the rows of the base tables.
    /// `None` if that is impossible.
    pub fn with_expanded_view(&self, lock: &[u8]) -> Option<Self> {
        let view = &self.copied.table;
        let alias = &view.name.table;
        let derived = match view.view_locking.as_ref()? {
            ViewLocking::Merged(expansion) => expansion
                .as_ref()?
                .derived_table(alias, std::str::from_utf8(lock).ok()),
            // The client's own clause, such as SKIP LOCKED, does not reach into this view.
            ViewLocking::Expanded(expansion) => expansion.derived_table(alias, None),
        };
        Some(Self {
            expansion: Some(derived),
            ..self.clone()
        })
    }

    /// This read without its ORDER BY and LIMIT.
    pub fn without_limit(&self) -> Self {
        Self {
            first: None,
            ..self.clone()
        }
    }

    /// A query with this read's predicate, or with none, whose plan estimates the rows.
    pub fn estimate_select(&self, is_filtered: bool) -> (Vec<u8>, Vec<u16>) {
        let mut read = self.without_limit();
        read.filter.take_if(|_| !is_filtered);
        (read.select_list("1", &[], ""), read.params())
    }

    /// True if only the first rows of each shard are read.
    pub fn is_limited(&self) -> bool {
        self.first.is_some()
    }

    /// Identifies the reads of a plan that share an estimate; `None` if it depends on lookup keys.
    pub fn estimate_key(&self) -> Option<EstimateKey> {
        let fetch = self.fetch;
        let key = (
            *fetch.serves.first()?,
            self.shards.len(),
            self.filter.is_some(),
            fetch.first.clone(),
        );
        (!self.is_looked_up && fetch.is_exact).then_some(key)
    }

    /// True if [`Self::select`] should be given the table's indexes. A shard has fewer rows than a single
    /// server, so it is more likely to scan and lock them all instead of using an index.
    pub fn wants_indexes(&self, locks: LockScope) -> bool {
        let is_joined = !self.fetch.links.is_empty() && self.filter.is_some();
        let gains = match locks {
            LockScope::Nothing => false,
            LockScope::RowsFound => self.is_looked_up,
            LockScope::RowsRead(_) => is_joined,
        };
        gains && self.fetch.first.is_none() && !self.copied.pushdown_failed
    }

    /// The SELECT of `columns`, sorted by the positions in `order`, without a locking clause. `indexes` lists
    /// the name and first column of each index that may be forced.
    pub fn select(
        &self,
        columns: &[String],
        order: &[usize],
        indexes: &[(String, String)],
    ) -> Vec<u8> {
        self.select_by(columns, order, &self.index_hint(indexes))
    }

    pub(super) fn index_hint(&self, indexes: &[(String, String)]) -> String {
        let text = self.filter.as_ref().map_or(&[][..], |f| &f.text);
        let text = String::from_utf8_lossy(text).to_lowercase();
        let fitting = indexes
            .iter()
            .filter(|(_, c)| text.contains(&quote_name(c).to_lowercase()));
        let names = Vec::from_iter(fitting.map(|(name, _)| quote_name(name))).join(", ");
        if names.is_empty() {
            String::new()
        } else {
            format!("FORCE INDEX ({names}) ")
        }
    }

    /// Like [`Self::select`], for each shard whose rows are already locked. Forces the primary key, because
    /// another index would lock more rows.
    pub fn selects_of_locked(
        &self,
        columns: &[String],
        order: &[usize],
    ) -> impl Iterator<Item = (ShardId, Vec<u8>)> {
        self.locked.iter().map(move |(shard, keys)| {
            let mut own = self.clone();
            own.and(FilterText::plain(keys.as_str()));
            (
                *shard,
                own.select_by(columns, order, "FORCE INDEX (PRIMARY) "),
            )
        })
    }

    fn select_by(&self, columns: &[String], order: &[usize], index: &str) -> Vec<u8> {
        let own = &self.copied.table;
        let columns = match columns {
            [stored @ .., last] if last == RELEVANCE_COLUMN => stored,
            all => all,
        };
        let columns = if own.has_computed_columns || self.copied.needs_session() {
            own.encoding.select_list("", columns)
        } else {
            own.encoding.in_utc().select_list("", columns)
        };
        self.select_list(&columns, order, index)
    }

    pub(super) fn select_list(&self, columns: &str, order: &[usize], index: &str) -> Vec<u8> {
        let mut name = self.copied.table.name.quoted();
        if let Some(partitions) = &self.copied.table.partitions {
            name = format!("{name} {partitions}");
        }
        let table = self.expansion.as_ref().unwrap_or(&name);
        let mut out = format!("SELECT {columns}").into_bytes();
        if let Some(relevance) = &self.copied.relevance {
            out.extend_from_slice(b", ");
            out.extend_from_slice(&relevance.text);
        }
        out.extend_from_slice(format!(" FROM {table} {index}").as_bytes());
        if let Some(filter) = &self.filter {
            out.extend_from_slice(b"WHERE ");
            out.extend_from_slice(&filter.text);
            out.push(b'\n');
        }
        if !order.is_empty() {
            let numbers: Vec<String> = order.iter().map(|n| (n + 1).to_string()).collect();
            out.extend_from_slice(format!("ORDER BY {} ", numbers.join(", ")).as_bytes());
        }
        out.extend_from_slice(self.first.unwrap_or(NO_LIMIT).as_bytes());
        out
    }

    /// The indexes of the statement's parameters that appear in the SELECT, in order.
    pub fn params(&self) -> Vec<u16> {
        let texts = self.copied.relevance.iter().chain(&self.filter);
        texts.flat_map(|text| &text.params).copied().collect()
    }

    pub(super) fn and(&mut self, condition: FilterText) {
        let both = self.filter.take().into_iter().chain([condition]);
        self.filter = FilterText::joined(both.collect(), " AND ");
    }

    fn is_of(&self, copied: &GatherTableRoute) -> bool {
        self.copied.table.name == copied.table.name
    }

    fn bytes(&self) -> usize {
        self.filter.as_ref().map_or(0, |f| f.text.len())
    }
}

/// A fetch that has not run yet.
#[derive(Debug)]
struct Pending<'r> {
    read: TableRead<'r>,
    /// Semi-joins whose keys are not known yet.
    open: Vec<&'r SemiJoin>,
    /// The estimate for the read with its current filter.
    estimate: Option<ReadEstimate>,
}

/// Orders the fetches of one execution.
#[derive(Debug)]
pub struct FetchSchedule<'r> {
    pending: Vec<Pending<'r>>,
    /// The fetches that wait until all of `pending` have run.
    deferred: Vec<Pending<'r>>,
    done: Vec<TableRead<'r>>,
    /// The instances whose rows are complete, with their tables.
    complete: BTreeMap<TableInstanceId, &'r GatherTableRoute>,
    locks: LockScope,
}

impl<'r> FetchSchedule<'r> {
    /// Schedules all tables except materialized views.
    pub fn new(route: &'r GatherRoute, locks: LockScope) -> Self {
        let pending = route.reads().map(|read| Pending {
            open: read.fetch.links.iter().collect(),
            read,
            estimate: None,
        });
        Self {
            pending: pending.collect(),
            deferred: Vec::new(),
            done: Vec::new(),
            complete: BTreeMap::new(),
            locks,
        }
    }

    /// Runs the locking fetches of a query first, with those that select their rows. As on a server, its
    /// other subqueries then see what the locks' previous holders have committed.
    pub fn lock_first(&mut self) {
        self.deferred = std::mem::take(&mut self.pending);
        while let Some(next) = self.deferred.iter().position(|p| self.leads_to_locks(p)) {
            self.pending.push(self.deferred.remove(next));
        }
    }

    fn leads_to_locks(&self, fetch: &Pending<'_>) -> bool {
        let mut links = self.pending.iter().flat_map(|p| &p.open);
        !fetch.read.copied.lock.is_empty()
            || links.any(|link| fetch.read.fetch.serves.contains(&link.from.0))
    }

    /// The next step; `None` when all rows are fetched. A request is repeated until its result is recorded.
    pub fn step(&mut self) -> Option<FetchStep<'r>> {
        loop {
            if self.pending.is_empty() {
                self.pending = std::mem::take(&mut self.deferred);
            }
            for link in self.pending.iter().flat_map(|p| &p.open) {
                if let Some(source) = self.complete.get(&link.from.0) {
                    return Some(FetchStep::Keys(source, link));
                }
            }
            let next = match self.pending.iter().position(|p| !self.gains_by_waiting(p)) {
                Some(next) => next,
                None => {
                    if let Some(p) = self.pending.iter().find(|p| p.estimate.is_none()) {
                        return Some(FetchStep::Estimate(p.read.clone()));
                    }
                    let known = |p: &Pending<'_>| Some((p.estimate?, p.read.fetch.yields_to));
                    let all = Vec::from_iter(self.pending.iter().filter_map(known));
                    first_to_read(&all, self.locks)?
                }
            };
            if let Some(read) = self.take(next) {
                return Some(FetchStep::Copy(read));
            }
        }
    }

    /// Records the result of [`FetchStep::Keys`]; `keys` is `None` if there are too many. Keys never grow a
    /// read beyond half of the servers' `max_allowed_packet`.
    pub fn record_keys(
        &mut self,
        requested: &SemiJoin,
        keys: Option<&KeySet>,
        packet_bytes_max: usize,
    ) {
        for p in &mut self.pending {
            for link in p.open.extract_if(.., |link| {
                link.from == requested.from && link.is_scalar == requested.is_scalar
            }) {
                let Some(keys) = keys else { continue };
                p.estimate = None;
                let read = &mut p.read;
                let column = &link.to.1;
                let Some(condition) = keys.condition(column) else {
                    read.shards.clear();
                    continue;
                };
                let room = KEY_SET_BYTES_MAX.min(packet_bytes_max / 2) / read.copied.fetches.len();
                if read.bytes() + condition.text.len() > room {
                    continue;
                }
                read.and(condition);
                read.is_looked_up = true;
                let sharding = read.copied.table.sharding();
                if let Some(shards) = sharding.and_then(|s| keys.shards(s, column)) {
                    read.shards.retain(|s| shards.contains(s));
                }
            }
        }
    }

    /// Records the result of [`FetchStep::Estimate`].
    pub fn record_estimate(&mut self, estimate: ReadEstimate) {
        if let Some(requested) = self.pending.iter_mut().find(|p| p.estimate.is_none()) {
            requested.estimate = Some(estimate);
        }
    }

    fn gains_by_waiting(&self, pending: &Pending<'_>) -> bool {
        let will_come = |link: &&SemiJoin| {
            let mut others = self.pending.iter();
            others.any(|other| other.read.fetch.serves.contains(&link.from.0))
        };
        !pending.read.shards.is_empty() && pending.open.iter().any(will_come)
    }

    /// Marks a fetch as done. Returns the read for its rows that have not been fetched yet, if there may be
    /// any.
    fn take(&mut self, position: usize) -> Option<TableRead<'r>> {
        let wanted = self.pending.remove(position).read;
        let served = wanted.fetch.serves.iter().map(|i| (*i, wanted.copied));
        self.complete.extend(served);
        if wanted.shards.is_empty() {
            return None;
        }
        let mut new = wanted.clone();
        for earlier in self.done.iter().filter(|d| d.is_of(wanted.copied)) {
            new.and(earlier.filter.as_ref()?.not_true());
        }
        self.done.push(wanted);
        Some(new)
    }
}
