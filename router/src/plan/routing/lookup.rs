//! Lookup by id, for single-table writes and locking reads as ORMs issue them: they select rows by an id that
//! is not the sharding key, and assign every column, including that key
//! (docs/decisions/cross-shard-writes.md).

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block, BlockKind};
use crate::analyze::condition::source;
use crate::analyze::dml::changed_columns;
use crate::args::{Args, ValueSource};
use crate::plan::locking::lock_clause::TableLock;
use crate::plan::{Access, KeyedTable, Operator, Plan, Planner, QueryPlan, RouteContext, Shards};
use catalog::{KeyColumn, KeyType, KeyUsage, KeyValue, SameName, ShardId, Table};
use smallvec::SmallVec;
use sql::ident::quote_name;
use sqlparser::ast::{BinaryOperator, Expr};
use std::sync::Arc;

/// Maximum number of ids that one statement may look up.
const IDS_MAX: usize = 1000;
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
    /// The LIMIT row count.
    limit: Option<ValueSource>,
    /// The locking clause; `None` for a write.
    lock: Option<TableLock>,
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
    /// `select` with the statement's locking clause.
    pub locking: Vec<u8>,
    /// True if the statement modifies the rows.
    pub writes: bool,
    assigned: Vec<(usize, KeyValue)>,
}

impl LookupRoute {
    /// True if the statement leaves the sharding key `key` unchanged.
    pub fn keeps(&self, key: &[KeyValue]) -> bool {
        self.assigned
            .iter()
            .all(|(at, value)| key.get(*at) == Some(value))
    }
}

impl Planner<'_> {
    /// Adds a row lookup to a write or locking read, where that may avoid other shards or a gather.
    pub(crate) fn with_lookup(self, plan: Plan, analysis: Option<&Analysis<'_>>) -> Plan {
        match (plan, analysis) {
            (Plan::Query(f), Some(a))
                if matches!(f.access, Access::Write | Access::LockingRead) =>
            {
                let lookup = self.lookup(a).map(Box::new);
                Plan::Query(QueryPlan { lookup, ..f })
            }
            (plan, _) => plan,
        }
    }

    fn lookup(self, a: &Analysis<'_>) -> Option<RowLookup> {
        let ([block], [_]) = (&a.blocks[..], &a.instances[..]) else {
            return None;
        };
        let keyed =
            KeyedTable::of(a, 0).filter(|k| a.is_exactly_analyzed() && !k.table.is_view())?;
        let lock = match block.kind {
            BlockKind::Select(_) => Some((*self.locks_of_instances(a)?.first()?)?),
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
        let id =
            unique_id(&keyed.table).filter(|_| !needs_more_than_ok && !self.has_word(b"FETCH"));
        let ids = id.and_then(|id| block.conditions.iter().find_map(|c| values_of(a, c, id)));
        let ids = ids.unwrap_or_default();
        (!assigned.is_empty() || !ids.is_empty()).then_some(RowLookup {
            keyed,
            assigned,
            ids,
            limit,
            lock,
        })
    }
}

/// The column that is unique across all shards although it is not the sharding key.
pub(crate) fn unique_id(table: &Table) -> Option<&str> {
    let id = table.sequence_key()?;
    let mut keys = table.definition.unique_keys.iter();
    keys.any(|k| matches!(&k.columns[..], [one] if one.is_name(id)))
        .then_some(id)
}

/// Builds a query for the rows whose column `id` is in `ids`. It returns the sharding key columns followed by
/// `id`, regardless of sql_select_limit and character_set_results.
pub(crate) fn select_by_ids(table: &Table, id: &str, ids: &[i128]) -> String {
    let exact = |column: &KeyColumn| match (&column.kind, quote_name(&column.name)) {
        (KeyType::Text { .. }, name) => format!("CAST(CONVERT({name} USING utf8mb4) AS BINARY)"),
        (_, name) => name,
    };
    let key = table.sharding().into_iter().flat_map(|s| &s.key);
    let (key, table, id) = (
        Vec::from_iter(key.map(exact)).join(", "),
        table.name.quoted(),
        quote_name(id),
    );
    let list = Vec::from_iter(ids.iter().map(i128::to_string)).join(", ");
    format!(
        "SELECT {key}, {id} FROM {table} WHERE {id} IN ({list}) LIMIT {}",
        ids.len()
    )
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
        let is_useful = (takes_needless_locks || !self.assigned.is_empty())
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
        let id = |source: &ValueSource| match args.key_value(*source, &ANY_ID, KeyUsage::Compare) {
            Ok(KeyValue::Number(id)) => Some(id),
            _ => None,
        };
        let mut ids: Vec<i128> = self.ids.iter().map(id).collect::<Option<_>>()?;
        ids.sort_unstable();
        ids.dedup();
        let limit = match self.limit {
            Some(limit) => Some(args.count(limit)?),
            None => self.lock.and(cx.session.select_limit),
        };
        // A server stops at LIMIT and does not lock the remaining rows.
        if ids.is_empty() || shards.len() < 2 || limit.is_some_and(|n| n < ids.len() as u64) {
            return None;
        }
        let select = select_by_ids(table, unique_id(table)?, &ids);
        let lock = self
            .lock
            .map_or(b"FOR UPDATE".to_vec(), |l| l.words(args.text, args.tokens));
        Some(LookupRoute {
            table: table.clone(),
            shards,
            rows: ids.len(),
            locking: [select.as_bytes(), b" ", &lock].concat(),
            select,
            writes: self.lock.is_none(),
            assigned: self.assigned(args)?,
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
