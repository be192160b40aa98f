//! Lookup by a unique key that lacks the sharding key. Writes and locking reads as ORMs issue them select
//! rows by such an id, and assign every column, including the sharding key
//! (docs/decisions/cross-shard-writes.md). Plain reads are looked up only in a global index, or among the
//! rows that their transaction has locked.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block, BlockKind};
use crate::analyze::condition::source;
use crate::analyze::dml::changed_columns;
use crate::parse::value_source::ValueSource;
use crate::plan::global_keys::{GlobalKeys, TrackedKey};
use crate::plan::locking::lock_clause::TableLock;
use crate::plan::{Access, KeyedTable, Plan, Planner, QueryPlan, Target};
use catalog::column_type::TypeParts;
use catalog::global_index::Uniqueness;
use catalog::{SameName, Table};
use sqlparser::ast::{BinaryOperator, Expr};
use std::sync::Arc;

/// Maximum number of ids that one statement may look up.
const IDS_MAX: usize = 1000;

/// The row ids and sharding key assignments of a single-table statement.
#[derive(Debug, Clone)]
pub(crate) struct RowLookup {
    pub(crate) keyed: KeyedTable,
    /// Values assigned to sharding key columns, each with the column's index in the key.
    pub(crate) assigned: Vec<(usize, ValueSource)>,
    /// The ids to which the statement is restricted; empty if there is no such condition.
    pub(crate) ids: Vec<ValueSource>,
    /// Without `ids` or for a read, the value of another unique key to which the statement is restricted.
    pub(crate) unique: Option<UniqueValue>,
    /// The LIMIT row count.
    pub(crate) limit: Option<ValueSource>,
    /// The locking clause of a locking read.
    pub(crate) lock: Option<TableLock>,
    pub(crate) access: Access,
    pub(crate) keeps_unique_keys: bool,
    /// The statement locks its ids from the highest to the lowest.
    pub(crate) is_descending: bool,
}

impl RowLookup {
    /// The column of [`Self::ids`].
    pub(crate) fn id_column(&self) -> Option<&str> {
        unique_id(&self.keyed.table)
    }
}

/// The value that conditions require of a unique key.
#[derive(Debug, Clone)]
pub(crate) struct UniqueValue {
    pub(crate) keys: Arc<GlobalKeys>,
    pub(crate) key: TrackedKey,
    pub(crate) parts: Vec<ValueSource>,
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

    fn lookup(self, analysis: &Analysis<'_>, access: Access) -> Option<RowLookup> {
        let ([block], [_]) = (&analysis.blocks[..], &analysis.instances[..]) else {
            return None;
        };
        let keyed = KeyedTable::of(analysis, 0)
            .filter(|k| analysis.is_exactly_analyzed() && !k.table.is_view())?;
        let lock = match block.kind {
            BlockKind::Select(_) if access != Access::Read => {
                Some((*self.locks_of_instances(analysis)?.first()?)?)
            }
            _ => None,
        };
        let assigned = assigned_keys(analysis, block, &keyed.table)?;
        let limit = analysis.queries.iter().find_map(|q| q.limit.as_ref());
        let limit = match limit.or(block.limit.as_ref()) {
            Some(limit) => Some(source(analysis.tokens, limit.expr)?),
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
        let ids = id.and_then(|id| {
            block
                .conditions
                .iter()
                .find_map(|c| values_of(analysis, c, id))
        });
        let ids = ids.unwrap_or_default();
        let unique = (can_look_up && (ids.is_empty() || access == Access::Read))
            .then(|| self.unique_value(analysis, block, &keyed.table));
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
            is_descending: false,
        })
    }

    /// Finds a unique key without the sharding key that the conditions restrict to one value, preferring one
    /// with a global index.
    fn unique_value(
        self,
        analysis: &Analysis<'_>,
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
            let mut values =
                values.filter_map(|c| values_of(analysis, c, &keys.columns[*at].column.name));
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
fn may_look_up(query: &QueryPlan, analysis: &Analysis<'_>) -> bool {
    let has_key = |t: &Table| !t.options.global_indexes.is_empty() || unique_id(t).is_some();
    matches!(query.target, Target::Keyed { .. })
        && !(query.flags.named_locks || query.flags.sequences)
        && matches!(&analysis.instances[..], [i] if matches!(i.table(), Some(table) if has_key(table)))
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

/// See `LookupRoute::keeps_unique_keys`.
fn keeps_unique_keys(block: &Block<'_>, table: &Table) -> bool {
    let BlockKind::Update(update) = block.kind else {
        return matches!(block.kind, BlockKind::Select(_));
    };
    let definition = &table.definition;
    let changed = changed_columns(update);
    let mut columns = definition
        .unique_keys
        .iter()
        .flat_map(|key| key.parts())
        .map(|part| part.name);
    definition
        .triggers
        .iter()
        .all(|trigger| !trigger.event.ends_with("UPDATE"))
        && columns.all(|name| {
            !changed.iter().any(|column| column.is_name(name))
                && definition
                    .column(name)
                    .is_some_and(|column| column.generated.is_none() && column.on_update.is_none())
        })
}

/// The assignments to sharding key columns; `None` if one is not a literal or parameter.
fn assigned_keys(
    analysis: &Analysis<'_>,
    block: &Block<'_>,
    table: &Table,
) -> Option<Vec<(usize, ValueSource)>> {
    let BlockKind::Update(update) = block.kind else {
        return Some(Vec::new());
    };
    let sharding = table.sharding()?;
    let changed = changed_columns(update);
    let mut out = Vec::new();
    for assignment in &block.assignments {
        let column = &assignment.column.last()?.value;
        if let Some(at) = sharding
            .key_index(column)
            .filter(|_| changed.contains(column))
        {
            out.push((at, source(analysis.tokens, assignment.value.expr)?));
        }
    }
    Some(out)
}

/// The values of `column = value` or `column IN (values)`.
pub(in crate::plan) fn values_of(
    analysis: &Analysis<'_>,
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
            source(analysis.tokens, value)
                .filter(|_| is_it)
                .map(|v| vec![v])
        }
        Expr::InList {
            expr,
            list,
            negated: false,
        } if is_column(expr) && list.len() <= IDS_MAX => {
            list.iter().map(|v| source(analysis.tokens, v)).collect()
        }
        _ => None,
    }
}
