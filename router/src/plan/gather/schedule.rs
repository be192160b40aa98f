//! The order in which the fetches of a gather run, and what each asks for: the one with the fewest rows goes
//! first, and its values find the rows of the next. Questions go out, answers come in; the proxy asks.

use super::estimate::{Locks, ReadEstimate, first_to_read};
use super::fetch::TableFetch;
use super::key_set::KeySet;
use super::{Copied, GatherRoute, NO_LIMIT};
use crate::analyze::instance::TableInstanceId;
use crate::analyze::link::Link;
use crate::plan::filter::FilterText;
use crate::plan::forward::Shards;
use catalog::ShardId;
use sql::ident::quote_name;
use std::collections::BTreeMap;

/// Bytes of the key sets in all fetches of one table, well below max_allowed_packet's default of 16 MiB.
pub const KEY_SET_BYTES_MAX: usize = 2 << 20;

/// What to do next.
#[derive(Debug)]
pub enum FetchStep<'r> {
    /// Read the values that the copy of this table has in the link's column, for [`Schedule::note_keys`].
    Keys(&'r Copied, &'r Link),
    /// Ask how many rows a read would give, for [`Schedule::note_estimate`].
    Estimate(TableRead<'r>),
    /// Copy the rows of a read.
    Copy(TableRead<'r>),
}

/// A fetch with all that is known by now.
#[derive(Debug, Clone)]
pub struct TableRead<'r> {
    /// The table.
    pub copied: &'r Copied,
    /// Where its rows may be.
    pub shards: Shards,
    /// Which of them; `None` for all.
    pub filter: Option<FilterText>,
    pub(super) fetch: &'r TableFetch,
    /// Once the first rows of all shards are locked: the condition on the primary key for those of each.
    pub(super) locked: Vec<(ShardId, String)>,
    /// The filter has values of other tables.
    is_looked_up: bool,
    /// ORDER BY and LIMIT of the fetch.
    first: Option<&'r str>,
}

impl<'r> TableRead<'r> {
    /// Before anything is known of other tables.
    pub fn of(copied: &'r Copied, fetch: &'r TableFetch) -> Self {
        Self {
            copied,
            shards: copied.shards.clone(),
            filter: fetch.filter.clone(),
            fetch,
            locked: Vec::new(),
            is_looked_up: false,
            first: fetch.first.as_deref(),
        }
    }

    /// The read of all rows that the first ones are chosen from.
    pub fn without_limit(&self) -> Self {
        Self {
            first: None,
            ..self.clone()
        }
    }

    /// True if [`Self::select`] has a use for the table's indexes. A shard has fewer rows than one server,
    /// and sooner goes through all of them, with locks, instead of looking up some.
    pub fn wants_indexes(&self, locks: Locks) -> bool {
        let is_joined = !self.fetch.links.is_empty() && self.filter.is_some();
        let gains = match locks {
            Locks::Nothing => false,
            Locks::RowsFound => self.is_looked_up,
            Locks::RowsRead(_) => is_joined,
        };
        gains && self.fetch.first.is_none() && !self.copied.is_held_back
    }

    /// The SELECT of some columns, sorted by those at the places in `order`, without a locking clause.
    /// `indexes` are the names and first columns of those that it may be made to use.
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
        match names.is_empty() {
            true => String::new(),
            false => format!("FORCE INDEX ({names}) "),
        }
    }

    /// The same for each shard whose rows are locked already: through another index it would lock more.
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
        let columns = match own.has_computed_columns || self.copied.needs_session() {
            true => own.as_bytes.select_list("", columns),
            false => own.as_bytes.in_utc().select_list("", columns),
        };
        self.select_list(&columns, order, index)
    }

    pub(super) fn select_list(&self, columns: &str, order: &[usize], index: &str) -> Vec<u8> {
        let table = self.copied.on_shards();
        let mut out = format!("SELECT {columns} FROM {table} {index}").into_bytes();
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

    /// Numbers of the statement's parameters that the SELECT has, in its order.
    pub fn params(&self) -> &[u16] {
        self.filter.as_ref().map_or(&[], |f| &f.params)
    }

    pub(super) fn and(&mut self, condition: FilterText) {
        let both = self.filter.take().into_iter().chain([condition]);
        self.filter = FilterText::joined(both.collect(), " AND ");
    }

    fn is_of(&self, copied: &Copied) -> bool {
        self.copied.table.name == copied.table.name
    }

    fn bytes(&self) -> usize {
        self.filter.as_ref().map_or(0, |f| f.text.len())
    }
}

/// A fetch that has not run.
#[derive(Debug)]
struct Pending<'r> {
    read: TableRead<'r>,
    /// Links whose values are not known yet.
    open: Vec<&'r Link>,
    /// Rows that it would give now.
    estimate: Option<ReadEstimate>,
}

/// The fetches of one execution.
#[derive(Debug)]
pub struct Schedule<'r> {
    pending: Vec<Pending<'r>>,
    done: Vec<TableRead<'r>>,
    /// The tables of instances that have all their rows.
    complete: BTreeMap<TableInstanceId, &'r Copied>,
    locks: Locks,
}

impl<'r> Schedule<'r> {
    /// Of all tables that are not computed.
    pub fn new(route: &'r GatherRoute, locks: Locks) -> Self {
        let pending = route.reads().map(|read| Pending {
            open: read.fetch.links.iter().collect(),
            read,
            estimate: None,
        });
        Self {
            pending: pending.collect(),
            done: Vec::new(),
            complete: BTreeMap::new(),
            locks,
        }
    }

    /// `None` once all is copied. A question is repeated until its answer is noted.
    pub fn step(&mut self) -> Option<FetchStep<'r>> {
        loop {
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

    /// The answer to [`FetchStep::Keys`]; `None` if they are too many. No read grows by them beyond half of
    /// the servers' max_allowed_packet.
    pub fn note_keys(&mut self, asked: &Link, keys: Option<&KeySet>, packet_bytes_max: usize) {
        for p in &mut self.pending {
            for link in p.open.extract_if(.., |link| {
                link.from == asked.from && link.is_scalar == asked.is_scalar
            }) {
                let Some(keys) = keys else { continue };
                p.estimate = None;
                let (read, column) = (&mut p.read, &link.to.1);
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

    /// The answer to [`FetchStep::Estimate`].
    pub fn note_estimate(&mut self, estimate: ReadEstimate) {
        if let Some(asked) = self.pending.iter_mut().find(|p| p.estimate.is_none()) {
            asked.estimate = Some(estimate);
        }
    }

    fn gains_by_waiting(&self, p: &Pending<'_>) -> bool {
        let will_come = |link: &&Link| {
            let mut others = self.pending.iter();
            others.any(|other| other.read.fetch.serves.contains(&link.from.0))
        };
        !p.read.shards.is_empty() && p.open.iter().any(will_come)
    }

    /// Takes a fetch as done. Returns the read of its rows that are not there yet, if there may be any.
    fn take(&mut self, n: usize) -> Option<TableRead<'r>> {
        let wanted = self.pending.remove(n).read;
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
