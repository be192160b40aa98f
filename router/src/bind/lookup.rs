//! Binds a lookup by a unique key: the rows to find, and the query that finds them.

use crate::Refusal;
use crate::bind::args::Args;
use crate::bind::context::RouteContext;
use crate::bind::explain::Explanation;
use crate::bind::node::{Node, Properties, Steps};
use crate::bind::operator::Operator;
use crate::parse::value_source::ValueSource;
use crate::plan::dml::staged_write::is_trigger_refusal;
use crate::plan::global_keys::KeyTuple;
use crate::plan::routing::lookup::{RowLookup, UniqueValue};
use crate::plan::select::gather::transfer_encoding::utc_text;
use crate::plan::select::strategy::Strategy;
use crate::plan::{Access, QueryPlan, Shards};
use catalog::{KeyColumn, KeyType, KeyUsage, KeyValue, ShardId, Table};
use smallvec::SmallVec;
use sql::ident::quote_name;
use std::sync::Arc;

/// A plain read takes three statements through an index, so it reads fewer shards than this directly.
const INDEXED_READ_SHARDS_MIN: usize = 3;
pub(super) const ANY_ID: KeyType = KeyType::Integer {
    min: i64::MIN as i128,
    max: u64::MAX as i128,
};

/// The rows that one execution looks up.
struct WantedRows {
    count: usize,
    select: String,
    entry: Option<(ShardId, String)>,
}

/// The queries that locate and lock the rows of one execution, so that only their shard runs the statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LookupRoute {
    /// False if the statement is refused unless the lookup finds its rows.
    pub has_fallback: bool,
    /// The table.
    pub table: Arc<Table>,
    /// The shards that may hold the rows.
    pub shards: Shards,
    /// The number of distinct ids, which is the row count if all rows exist.
    pub rows: usize,
    /// The query that reads the rows' sharding keys.
    pub select: String,
    /// The shard and the query that read the owner of the row's entry in a global index.
    pub entry: Option<(ShardId, String)>,
    /// `select` with the statement's locking clause; `None` for a plain read.
    pub locking: Option<Vec<u8>>,
    /// True if the statement modifies the rows.
    pub writes: bool,
    /// True if the rows still exist after the statement, with the same values in all unique keys.
    pub keeps_unique_keys: bool,
    assigned: Vec<(usize, KeyValue)>,
}

impl QueryPlan {
    /// The [`LookupRoute::select`] of the rows to which a unique key restricts a plain read.
    pub fn unique_read(&self, args: &Args<'_>) -> Option<String> {
        let lookup = self.lookup.as_ref().filter(|l| l.access == Access::Read)?;
        Some(lookup.wanted(args)?.select)
    }
}

impl LookupRoute {
    /// True if the statement assigns a sharding key column.
    pub fn assigns_sharding_key(&self) -> bool {
        !self.assigned.is_empty()
    }

    /// True if the statement leaves the sharding key `key` unchanged.
    pub fn keeps(&self, key: &[KeyValue]) -> bool {
        self.assigned
            .iter()
            .all(|(at, value)| key.get(*at) == Some(value))
    }
}

/// Builds a query for `count` rows that satisfy a condition. It returns the sharding key columns, regardless
/// of sql_select_limit and character_set_results.
fn select_sharding_keys(table: &Table, condition: &str, count: usize) -> String {
    let exact = |column: &KeyColumn| match (&column.kind, quote_name(&column.name)) {
        (KeyType::Text { .. }, name) => format!("CAST(CONVERT({name} USING utf8mb4) AS BINARY)"),
        (KeyType::Timestamp { .. }, name) => {
            format!("CAST({} AS BINARY)", utc_text(&name))
        }
        (_, name) => name,
    };
    let key = table.sharding().into_iter().flat_map(|s| &s.key);
    let key = Vec::from_iter(key.map(exact)).join(", ");
    let table = table.name.quoted();
    format!("SELECT {key} FROM {table} WHERE {condition} LIMIT {count}")
}

impl RowLookup {
    /// The shard of an UPDATE that sets the sharding key to the value that its WHERE clause already requires.
    pub(crate) fn shard_of_same_key(&self, args: &Args<'_>) -> Option<ShardId> {
        let ([point], false) = (self.keyed.points.as_deref()?, self.assigned.is_empty()) else {
            return None;
        };
        let sharding = self.keyed.table.sharding()?;
        let key = point.iter().zip(&sharding.key);
        let key =
            key.map(|(value, column)| args.key_value(*value, &column.kind, KeyUsage::Compare).ok());
        let key: SmallVec<[KeyValue; 2]> = key.collect::<Option<_>>()?;
        let stays = self
            .assigned(args)?
            .iter()
            .all(|(at, value)| key.get(*at) == Some(value));
        sharding.shard(&key).ok().filter(|_| stays)
    }

    /// Prefers a lookup by id to `otherwise`, where that avoids locks or a gather.
    pub(crate) fn lookup_first(
        &self,
        cx: &RouteContext<'_>,
        otherwise: Result<Operator, Refusal>,
    ) -> Result<Operator, Refusal> {
        let session = cx.session;
        // Without gap locks, a shard that lacks the row locks nothing.
        let takes_needless_locks =
            !session.no_gap_locks && (self.lock.is_none() || session.keeps_locks);
        let has_index = self
            .unique
            .as_ref()
            .is_some_and(|u| u.key.has_all_entries());
        let is_useful = (takes_needless_locks || has_index || !self.assigned.is_empty())
            && (self.access != Access::LockingRead || session.keeps_locks)
            && (self.access != Access::Read || has_index)
            && !session.locked_tables
            && session.choice.allows(Strategy::Lookup)
            && match &otherwise {
                Ok(operator) => !matches!(operator, Operator::One(_)),
                // Only a row that moves makes the triggers an obstacle.
                Err(refusal) => is_trigger_refusal(refusal) && !self.assigned.is_empty(),
            };
        match is_useful
            .then(|| self.lookup_route(cx, otherwise.is_ok()))
            .flatten()
        {
            Some(route) => Ok(Operator::Lookup(Box::new(route))),
            None => otherwise,
        }
    }

    fn lookup_route(&self, cx: &RouteContext<'_>, has_fallback: bool) -> Option<LookupRoute> {
        let args = &cx.args;
        let table = &self.keyed.table;
        let shards = self.keyed.at_least_one(args);
        let is_read = self.access == Access::Read;
        if shards.len() < if is_read { INDEXED_READ_SHARDS_MIN } else { 2 } {
            return None;
        }
        let wanted = self.wanted(args)?;
        let limit = match self.limit {
            Some(limit) => Some(args.count(limit)?),
            None => self.lock.and(cx.session.select_limit),
        };
        // A server stops at LIMIT and does not lock the remaining rows.
        if limit.is_some_and(|n| n < wanted.count as u64) {
            return None;
        }
        let lock = self
            .lock
            .map_or(b"FOR UPDATE".to_vec(), |l| l.words(args.text, args.tokens));
        Some(LookupRoute {
            has_fallback,
            table: table.clone(),
            shards,
            rows: wanted.count,
            locking: (!is_read).then(|| [wanted.select.as_bytes(), b" ", &lock].concat()),
            select: wanted.select,
            entry: wanted.entry,
            writes: self.access == Access::Write,
            keeps_unique_keys: self.keeps_unique_keys,
            assigned: self.assigned(args)?,
        })
    }

    fn wanted(&self, args: &Args<'_>) -> Option<WantedRows> {
        match &self.unique {
            Some(unique) => unique.rows(args),
            None => self.rows_by_id(args),
        }
    }

    fn rows_by_id(&self, args: &Args<'_>) -> Option<WantedRows> {
        let id = |source: &ValueSource| match args.key_value(*source, &ANY_ID, KeyUsage::Compare) {
            Ok(KeyValue::Number(id)) => Some(id),
            _ => None,
        };
        let mut ids: Vec<i128> = self.ids.iter().map(id).collect::<Option<_>>()?;
        ids.sort_unstable();
        ids.dedup();
        let table = &self.keyed.table;
        let list = Vec::from_iter(ids.iter().map(i128::to_string));
        let column = quote_name(self.id_column()?);
        let mut condition = format!("{column} IN ({})", list.join(", "));
        if self.is_descending {
            condition += &format!(" ORDER BY {column} DESC");
        }
        (!ids.is_empty()).then(|| WantedRows {
            count: ids.len(),
            select: select_sharding_keys(table, &condition, ids.len()),
            entry: None,
        })
    }

    /// The assigned key values; `None` if a server would store a different value than the statement gives.
    fn assigned(&self, args: &Args<'_>) -> Option<Vec<(usize, KeyValue)>> {
        let key = &self.keyed.table.sharding()?.key;
        let stored = |(at, value): &(usize, ValueSource)| {
            let value = args.key_value(*value, &key.get(*at)?.kind, KeyUsage::Store);
            Some((*at, value.ok()?))
        };
        self.assigned.iter().map(stored).collect()
    }
}

impl UniqueValue {
    fn rows(&self, args: &Args<'_>) -> Option<WantedRows> {
        let keys = &self.keys;
        let key = &self.key;
        let part = |(at, source): (&usize, &ValueSource)| {
            keys.columns[*at].evaluate(*source, KeyUsage::Compare, args)?
        };
        let value: KeyTuple = key
            .columns
            .iter()
            .zip(&self.parts)
            .map(part)
            .collect::<Option<_>>()?;
        let entry = match key.index().filter(|_| key.has_all_entries()) {
            Some(index) => {
                let shard = keys.entry_shard(key, index, &value, args.text_keys).ok()?;
                Some((shard, keys.read_owner(key, index, &value)))
            }
            None => None,
        };
        Some(WantedRows {
            count: 1,
            select: select_sharding_keys(&keys.table, &keys.row_condition(key, &[&value]), 1),
            entry,
        })
    }
}

impl Node for LookupRoute {
    fn properties(&self) -> Properties<'_> {
        let (name, shards) = match self.entry {
            Some(_) => ("global index lookup", &[][..]),
            None => ("lookup by id", &self.shards[..]),
        };
        Properties {
            name,
            shards,
            strategy: Some(Strategy::Lookup),
            steps: Steps::Internal,
            ..Properties::default()
        }
    }

    fn describe(&self, out: &mut Explanation<'_>) {
        if let Some((shard, sql)) = &self.entry {
            out.put(&format!("sql on {}", out.names(&[*shard])), sql);
        }
        out.put("sql", &self.select);
        let then = match self.locking {
            Some(_) => "lock the rows and run the statement on their shard only",
            None => {
                "run the statement on the row's shard, or on all shards if there is no such row"
            }
        };
        out.put("then", then);
    }
}
