//! Lookup by a unique key that lacks the sharding key. Writes and locking reads as ORMs issue them select
//! rows by such an id, and assign every column, including the sharding key
//! (docs/decisions/cross-shard-writes.md). Plain reads are looked up only in a global index, or among the
//! rows that their transaction has locked.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block, BlockKind};
use crate::analyze::condition::source;
use crate::analyze::dml::changed_columns;
use crate::args::{Args, ValueSource};
use crate::global_keys::{GlobalKeys, KeyTuple, TrackedKey};
use crate::plan::locking::lock_clause::TableLock;
use crate::plan::{
    Access, KeyedTable, Operator, Plan, Planner, QueryPlan, RouteContext, Shards, Target,
};
use catalog::column_type::TypeParts;
use catalog::global_index::Uniqueness;
use catalog::{KeyColumn, KeyType, KeyUsage, KeyValue, SameName, ShardId, Table};
use smallvec::SmallVec;
use sql::ident::quote_name;
use sqlparser::ast::{BinaryOperator, Expr};
use std::sync::Arc;

/// Maximum number of ids that one statement may look up.
const IDS_MAX: usize = 1000;
/// A plain read takes three statements through an index, so it reads fewer shards than this directly.
const INDEXED_READ_SHARDS_MIN: usize = 3;
const ANY_ID: KeyType = KeyType::Integer {
    min: i64::MIN as i128,
    max: u64::MAX as i128,
};

/// The row ids and sharding key assignments of a single-table statement.
#[derive(Debug, Clone)]
pub(crate) struct RowLookup {
    keyed: KeyedTable,
    /// Values assigned to sharding key columns, each with the column's index in the key.
    assigned: Vec<(usize, ValueSource)>,
    /// The ids to which the statement is restricted; empty if there is no such condition.
    ids: Vec<ValueSource>,
    /// Without `ids` or for a read, the value of another unique key to which the statement is restricted.
    unique: Option<UniqueValue>,
    /// The LIMIT row count.
    limit: Option<ValueSource>,
    /// The locking clause of a locking read.
    lock: Option<TableLock>,
    access: Access,
    keeps_unique_keys: bool,
}

/// The value that conditions require of a unique key.
#[derive(Debug, Clone)]
struct UniqueValue {
    keys: Arc<GlobalKeys>,
    key: TrackedKey,
    parts: Vec<ValueSource>,
}

/// The rows that one execution looks up.
struct WantedRows {
    count: usize,
    select: String,
    entry: Option<(ShardId, String)>,
}

/// The queries that locate and lock the rows of one execution, so that only their shard runs the statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LookupRoute {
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

impl Planner<'_> {
    /// Adds a row lookup to a query, UPDATE or DELETE, where that may avoid other shards or a gather.
    pub(crate) fn with_lookup(self, plan: Plan, analysis: Option<&Analysis<'_>>) -> Plan {
        match (plan, analysis) {
            (Plan::Query(f), Some(a)) if f.access != Access::Read || may_look_up(&f, a) => {
                let lookup = self.lookup(a, f.access).map(Box::new);
                Plan::Query(QueryPlan { lookup, ..f })
            }
            (plan, _) => plan,
        }
    }

    fn lookup(self, a: &Analysis<'_>, access: Access) -> Option<RowLookup> {
        let ([block], [_]) = (&a.blocks[..], &a.instances[..]) else {
            return None;
        };
        let keyed =
            KeyedTable::of(a, 0).filter(|k| a.is_exactly_analyzed() && !k.table.is_view())?;
        let lock = match block.kind {
            BlockKind::Select(_) if access != Access::Read => {
                Some((*self.locks_of_instances(a)?.first()?)?)
            }
            _ => None,
        };
        let assigned = assigned_keys(a, block, &keyed.table)?;
        let limit = a.queries.iter().find_map(|q| q.limit.as_ref());
        let limit = match limit.or(block.limit.as_ref()) {
            Some(limit) => Some(source(a.tokens, limit.expr)?),
            None => None,
        };
        let flags = self.flags;
        // Under autocommit, a write gets only an OK packet, sent after its COMMIT.
        let needs_more_than_ok = self.has_word(b"RETURNING")
            || flags.writes_user_variables
            || flags.sets_last_insert_id
            || flags.stored_code;
        // FETCH FIRST ROW ONLY is a LIMIT without a number.
        let can_look_up = !needs_more_than_ok && !self.has_word(b"FETCH");
        let id = unique_id(&keyed.table).filter(|_| can_look_up);
        let ids = id.and_then(|id| block.conditions.iter().find_map(|c| values_of(a, c, id)));
        let ids = ids.unwrap_or_default();
        let unique = (can_look_up && (ids.is_empty() || access == Access::Read))
            .then(|| self.unique_value(a, block, &keyed.table));
        let unique = unique
            .flatten()
            .filter(|u| access != Access::Read || u.key.has_all_entries());
        (!assigned.is_empty() || !ids.is_empty() || unique.is_some()).then_some(RowLookup {
            keeps_unique_keys: keeps_unique_keys(block, &keyed.table),
            keyed,
            assigned,
            ids,
            unique,
            limit,
            lock,
            access,
        })
    }

    /// Finds a unique key without the sharding key that the conditions restrict to one value, preferring one
    /// with a global index.
    fn unique_value(
        self,
        a: &Analysis<'_>,
        block: &Block<'_>,
        table: &Arc<Table>,
    ) -> Option<UniqueValue> {
        let definitions = table.definition.unique_keys.iter();
        let mut spread = definitions
            .filter(|k| table.uniqueness(k) != Uniqueness::Local)
            .peekable();
        spread.peek()?;
        let keys = GlobalKeys::of_any(self.ctx.catalog, table).ok()??;
        let part = |at: &usize| {
            let values = block.conditions.iter();
            let mut values = values.filter_map(|c| values_of(a, c, &keys.columns[*at].column.name));
            values.find(|list| list.len() == 1)?.pop()
        };
        let candidates = spread.filter_map(|definition| {
            let key = keys.keys.iter().find(|k| k.name == definition.name)?;
            Some(UniqueValue {
                parts: key.columns.iter().map(part).collect::<Option<_>>()?,
                key: key.clone(),
                keys: keys.clone(),
            })
        });
        candidates.max_by_key(|unique| unique.key.has_all_entries())
    }
}

/// True if a query reads one table with a global index or an id, and any shard with its row can run it.
fn may_look_up(f: &QueryPlan, a: &Analysis<'_>) -> bool {
    let has_key = |t: &Table| !t.options.global_indexes.is_empty() || unique_id(t).is_some();
    matches!(f.target, Target::Keyed { .. })
        && !(f.flags.named_locks || f.flags.sequences)
        && matches!(&a.instances[..], [i] if matches!(i.table(), Some(table) if has_key(table)))
}

/// The integer column that is unique across all shards although it is not the sharding key.
pub(crate) fn unique_id(table: &Table) -> Option<&str> {
    table.definition.unique_keys.iter().find_map(|key| {
        let ([name], []) = (&key.columns[..], &key.partial[..]) else {
            return None;
        };
        let is_id = match table.uniqueness(key) {
            Uniqueness::Sequence => true,
            Uniqueness::Trusted => TypeParts::of(table.definition.column(name)?)
                .integer_bounds()
                .is_some(),
            _ => false,
        };
        is_id.then_some(name.as_str())
    })
}

/// Builds a query for `count` rows that satisfy a condition. It returns the sharding key columns, regardless
/// of sql_select_limit and character_set_results.
fn select_sharding_keys(table: &Table, condition: &str, count: usize) -> String {
    let exact = |column: &KeyColumn| match (&column.kind, quote_name(&column.name)) {
        (KeyType::Text { .. }, name) => format!("CAST(CONVERT({name} USING utf8mb4) AS BINARY)"),
        (KeyType::Timestamp { .. }, name) => {
            format!("CAST({} AS BINARY)", crate::row_key::utc_text(&name))
        }
        (_, name) => name,
    };
    let key = table.sharding().into_iter().flat_map(|s| &s.key);
    let (key, table) = (
        Vec::from_iter(key.map(exact)).join(", "),
        table.name.quoted(),
    );
    format!("SELECT {key} FROM {table} WHERE {condition} LIMIT {count}")
}

/// See [`LookupRoute::keeps_unique_keys`].
fn keeps_unique_keys(block: &Block<'_>, table: &Table) -> bool {
    let BlockKind::Update(update) = block.kind else {
        return matches!(block.kind, BlockKind::Select(_));
    };
    let definition = &table.definition;
    let changed = changed_columns(update);
    let mut columns = definition.unique_keys.iter().flat_map(|key| &key.columns);
    definition.triggers.is_empty()
        && columns.all(|name| {
            !changed.iter().any(|column| column.is_name(name))
                && definition
                    .column(name)
                    .is_some_and(|column| column.generated.is_none() && column.on_update.is_none())
        })
}

/// The assignments to sharding key columns; `None` if one is not a literal or parameter.
fn assigned_keys(
    a: &Analysis<'_>,
    block: &Block<'_>,
    table: &Table,
) -> Option<Vec<(usize, ValueSource)>> {
    let BlockKind::Update(update) = block.kind else {
        return Some(Vec::new());
    };
    let (sharding, changed) = (table.sharding()?, changed_columns(update));
    let mut out = Vec::new();
    for assignment in &block.assignments {
        let column = &assignment.column.last()?.value;
        if let Some(at) = sharding
            .key_index(column)
            .filter(|_| changed.contains(column))
        {
            out.push((at, source(a.tokens, assignment.value.expr)?));
        }
    }
    Some(out)
}

/// The values of `column = value` or `column IN (values)`.
fn values_of(
    a: &Analysis<'_>,
    condition: &AnalyzedExpr<'_>,
    column: &str,
) -> Option<Vec<ValueSource>> {
    let is_column = |e: &Expr| {
        let is_name = matches!(e, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
        let name = condition.columns.first().and_then(|c| c.name.last());
        is_name && !condition.reads_variables && name.is_some_and(|n| n.value.is_name(column))
    };
    match condition.expr {
        Expr::BinaryOp {
            left,
            op: BinaryOperator::Eq,
            right,
        } => {
            let value = if is_column(left) { right } else { left };
            let is_it = is_column(left) || is_column(right);
            source(a.tokens, value).filter(|_| is_it).map(|v| vec![v])
        }
        Expr::InList {
            expr,
            list,
            negated: false,
        } if is_column(expr) && list.len() <= IDS_MAX => {
            list.iter().map(|v| source(a.tokens, v)).collect()
        }
        _ => None,
    }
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

    /// Wraps `otherwise` in a lookup by id, where that avoids locks or a gather.
    pub(crate) fn lookup_first(&self, cx: &RouteContext<'_>, otherwise: Operator) -> Operator {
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
            && !matches!(otherwise, Operator::One(_));
        match is_useful.then(|| self.lookup_route(cx)).flatten() {
            Some(route) => Operator::Lookup(Box::new((route, otherwise))),
            None => otherwise,
        }
    }

    fn lookup_route(&self, cx: &RouteContext<'_>) -> Option<LookupRoute> {
        let args = &cx.args;
        let (table, shards) = (&self.keyed.table, self.keyed.at_least_one(args));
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
        let (table, list) = (
            &self.keyed.table,
            Vec::from_iter(ids.iter().map(i128::to_string)),
        );
        let condition = format!("{} IN ({})", quote_name(unique_id(table)?), list.join(", "));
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
        let (keys, key) = (&self.keys, &self.key);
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
                let shard = keys
                    .entry_shard((key, index), &value, args.text_keys)
                    .ok()?;
                Some((shard, keys.read_owner((key, index), &value)))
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
