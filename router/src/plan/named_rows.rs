//! Changes and locking reads of one table as object-relational mappers write them: they name rows by an id
//! that is not the sharding key, and set every column, that key too (decision 55).

use crate::analyze::Analysis;
use crate::analyze::block::{Block, BlockKind, Piece};
use crate::analyze::condition::source;
use crate::analyze::dml::changed_columns;
use crate::args::{Args, Source};
use crate::plan::lock_clause::TableLock;
use crate::plan::{Access, Forward, Keyed, Operator, Plan, Read, RouteContext, Shards};
use catalog::{KeyColumn, KeyType, KeyValue, SameName, ShardId, Table, Use};
use smallvec::SmallVec;
use sql::ident::quote_name;
use sqlparser::ast::{BinaryOperator, Expr};
use std::sync::Arc;

/// Ids of one statement that are searched for first.
const IDS_MAX: usize = 1000;
const ANY_ID: KeyType = KeyType::Integer {
    min: i64::MIN as i128,
    max: u64::MAX as i128,
};

/// What a statement says of its rows, and of their sharding keys.
#[derive(Debug, Clone)]
pub(super) struct NamedRows {
    keyed: Keyed,
    /// Values for columns of the sharding key, with their places in it.
    assigned: Vec<(usize, Source)>,
    /// It uses no other rows than those with these ids; empty if it names none.
    ids: Vec<Source>,
    /// Its LIMIT.
    limit: Option<Source>,
    /// Its locking clause; `None` for a change.
    lock: Option<TableLock>,
}

/// How the rows of one execution are found and locked, so that their shard alone runs the statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FindRoute {
    /// The table.
    pub table: Arc<Table>,
    /// Where they may be.
    pub shards: Shards,
    /// How many there are, if all are there.
    pub rows: usize,
    /// Reads their sharding keys.
    pub select: String,
    /// The same with the statement's locks.
    pub locking: Vec<u8>,
    /// The statement changes them.
    pub writes: bool,
    assigned: Vec<(usize, KeyValue)>,
}

impl FindRoute {
    /// True if a row with this sharding key has it afterwards too.
    pub fn keeps(&self, key: &[KeyValue]) -> bool {
        self.assigned
            .iter()
            .all(|(at, value)| key.get(*at) == Some(value))
    }
}

impl Read<'_> {
    /// Adds what a change or a locking read says of its rows, where that may spare shards or copies.
    pub(super) fn with_named_rows(self, plan: Plan, analysis: Option<&Analysis<'_>>) -> Plan {
        match (plan, analysis) {
            (Plan::Forward(f), Some(a))
                if matches!(f.access, Access::Write | Access::LockingRead) =>
            {
                let named_rows = self.named_rows(a).map(Box::new);
                Plan::Forward(Forward { named_rows, ..f })
            }
            (plan, _) => plan,
        }
    }

    fn named_rows(self, a: &Analysis<'_>) -> Option<NamedRows> {
        let ([block], [_]) = (&a.blocks[..], &a.instances[..]) else {
            return None;
        };
        let keyed = Keyed::of(a, 0).filter(|k| a.is_read_exactly() && !k.table.is_view())?;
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
        let traits = self.traits;
        // A change under autocommit is answered behind its COMMIT, by an OK alone.
        let says_more = self.has_word(b"RETURNING")
            || traits.writes_user_variables
            || traits.sets_last_insert_id
            || traits.stored_code;
        // FETCH FIRST ROW ONLY is a LIMIT without a number.
        let id = unique_id(&keyed.table).filter(|_| !says_more && !self.has_word(b"FETCH"));
        let ids = id.and_then(|id| block.conditions.iter().find_map(|c| values_of(a, c, id)));
        let ids = ids.unwrap_or_default();
        (!assigned.is_empty() || !ids.is_empty()).then_some(NamedRows {
            keyed,
            assigned,
            ids,
            limit,
            lock,
        })
    }
}

/// The column that no two rows of any shards have the same value in, though it is not their sharding key.
pub(super) fn unique_id(table: &Table) -> Option<&str> {
    let id = table.sequence_key()?;
    let mut keys = table.definition.unique_keys.iter();
    keys.any(|k| matches!(&k.columns[..], [one] if one.is_name(id)))
        .then_some(id)
}

/// Reads the sharding keys of the rows with these values in the column `id`, and that column behind them,
/// whatever sql_select_limit and character_set_results are.
pub(super) fn select_by_ids(table: &Table, id: &str, ids: &[i128]) -> String {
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

/// `None` if a column of the sharding key gets anything but a value.
fn assigned_keys(
    a: &Analysis<'_>,
    block: &Block<'_>,
    table: &Table,
) -> Option<Vec<(usize, Source)>> {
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
fn values_of(a: &Analysis<'_>, condition: &Piece<'_>, column: &str) -> Option<Vec<Source>> {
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

impl NamedRows {
    /// The shard of an UPDATE that sets the sharding key to what its condition says that it is.
    pub(super) fn shard_of_same_key(&self, args: &Args<'_>) -> Option<ShardId> {
        let ([point], false) = (self.keyed.points.as_deref()?, self.assigned.is_empty()) else {
            return None;
        };
        let sharding = self.keyed.table.sharding()?;
        let key = point.iter().zip(&sharding.key);
        let key =
            key.map(|(value, column)| args.key_value(*value, &column.kind, Use::Compare).ok());
        let key: SmallVec<[KeyValue; 2]> = key.collect::<Option<_>>()?;
        let stays = self
            .assigned(args)?
            .iter()
            .all(|(at, value)| key.get(*at) == Some(value));
        sharding.shard(&key).ok().filter(|_| stays)
    }

    /// Puts the search for its rows in front of an operator, where that spares locks or copies.
    pub(super) fn found_first(&self, cx: &RouteContext<'_>, otherwise: Operator) -> Operator {
        let session = cx.session;
        // Without locks on gaps, a shard that lacks the row locks nothing.
        let locks_in_vain = !session.locks_no_gaps && (self.lock.is_none() || session.keeps_locks);
        let is_of_use = (locks_in_vain || !self.assigned.is_empty())
            && !session.locked_tables
            && !matches!(otherwise, Operator::One(_));
        match is_of_use.then(|| self.find_route(cx)).flatten() {
            Some(route) => Operator::Find(Box::new((route, otherwise))),
            None => otherwise,
        }
    }

    fn find_route(&self, cx: &RouteContext<'_>) -> Option<FindRoute> {
        let args = &cx.args;
        let (table, shards) = (&self.keyed.table, self.keyed.at_least_one(args));
        let id = |source: &Source| match args.key_value(*source, &ANY_ID, Use::Compare) {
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
        // A server does not come to the rows behind LIMIT, and leaves them to others.
        if ids.is_empty() || shards.len() < 2 || limit.is_some_and(|n| n < ids.len() as u64) {
            return None;
        }
        let select = select_by_ids(table, unique_id(table)?, &ids);
        let lock = self
            .lock
            .map_or(b"FOR UPDATE".to_vec(), |l| l.words(args.text, args.tokens));
        Some(FindRoute {
            table: table.clone(),
            shards,
            rows: ids.len(),
            locking: [select.as_bytes(), b" ", &lock].concat(),
            select,
            writes: self.lock.is_none(),
            assigned: self.assigned(args)?,
        })
    }

    /// `None` if a server would store something else than the statement says.
    fn assigned(&self, args: &Args<'_>) -> Option<Vec<(usize, KeyValue)>> {
        let key = &self.keyed.table.sharding()?.key;
        let stored = |(at, value): &(usize, Source)| {
            let value = args.key_value(*value, &key.get(*at)?.kind, Use::Store);
            Some((*at, value.ok()?))
        };
        self.assigned.iter().map(stored).collect()
    }
}
