//! Lock ordering for locking reads of a short key list. A server locks such rows in index order, which
//! applications rely on to avoid deadlocks, whereas shards that run in parallel lock them in any order.

use crate::analyze::Analysis;
use crate::analyze::block::{Binding, Block};
use crate::analyze::condition::source;
use crate::parse::trailing_clauses::locking_clause;
use crate::parse::value_source::ValueSource;
use crate::plan::{Access, KeyedTable, Plan, Planner, QueryPlan, Target};
use catalog::{SameName, Table};
use sql::ident::quote_name;
use sql::{Op, TokenKind, TokenRange};

/// The maximum number of keys that are locked in order. Each may cost a round trip.
const ORDERED_KEYS_MAX: usize = 16;

/// The keys to which a locking read is restricted.
#[derive(Debug, Clone)]
pub(crate) enum OrderedKeys {
    /// The sharding keys in [`LockOrder::keyed`].
    Sharding,
    /// Values of a unique id that is not the sharding key.
    Ids(Vec<ValueSource>),
}

/// What is needed to lock the rows of a read one key at a time.
#[derive(Debug, Clone)]
pub(crate) struct LockOrder {
    pub keyed: KeyedTable,
    pub keys: OrderedKeys,
    /// The qualified and quoted columns of a key.
    pub columns: Vec<String>,
    pub is_descending: bool,
    /// Each key yields at most one row.
    pub is_unique: bool,
    pub limit: Option<ValueSource>,
    pub from: TokenRange,
    pub conditions: TokenRange,
    pub lock: TokenRange,
}

/// The first item of ORDER BY, if it is a column.
struct LeadingSort {
    column: String,
    is_descending: bool,
}

impl Planner<'_> {
    /// Adds the lock order to a locking read, which must already have its lookup.
    pub(crate) fn with_lock_order(self, mut plan: Plan, analysis: Option<&Analysis<'_>>) -> Plan {
        if let (Plan::Query(query), Some(analysis)) = (&mut plan, analysis)
            && query.access == Access::LockingRead
            && let Some(order) = self.lock_order(query, analysis)
        {
            if let (Some(lookup), OrderedKeys::Ids(_)) = (&mut query.lookup, &order.keys) {
                lookup.is_descending = order.is_descending;
            }
            query.lock_order = Some(Box::new(order));
        }
        plan
    }

    fn lock_order(self, plan: &QueryPlan, analysis: &Analysis<'_>) -> Option<LockOrder> {
        let ([block], [query]) = (&analysis.blocks[..], &analysis.queries[..]) else {
            return None;
        };
        let keyed = common_keys(&plan.target).filter(|_| self.can_lock_ahead(analysis, block))?;
        let table = &*keyed.table;
        let sort = leading_sort(analysis, block);
        let is_short = |count: usize| (2..=ORDERED_KEYS_MAX).contains(&count);
        let has_points = keyed
            .points
            .as_ref()
            .is_some_and(|points| is_short(points.len()));
        let primary = table
            .definition
            .whole_primary_key()
            .and_then(|key| key.columns.first());
        let leading = sort.as_ref().map(|sort| &sort.column).or(primary);
        let ids = plan.lookup.as_ref().and_then(|lookup| {
            let column = lookup.id_column()?;
            let leads = !has_points || leading.is_some_and(|name| name.is_name(column));
            (leads && is_short(lookup.ids.len())).then_some((column, &lookup.ids))
        });
        let (keys, names) = match ids {
            Some((column, ids)) => (OrderedKeys::Ids(ids.clone()), vec![column]),
            None if has_points => {
                let names = table
                    .sharding()?
                    .key
                    .iter()
                    .map(|column| column.name.as_str());
                (OrderedKeys::Sharding, names.collect())
            }
            None => return None,
        };
        let alias = quote_name(&analysis.instances[*analysis.sharded().first()?].label);
        let columns = Vec::from_iter(
            names
                .iter()
                .map(|name| format!("{alias}.{}", quote_name(name))),
        );
        let first = names.first()?;
        // The names become part of statements in the client's character set.
        columns
            .iter()
            .all(|name| name.is_ascii())
            .then_some(LockOrder {
                keyed: keyed.clone(),
                keys,
                columns,
                is_descending: sort
                    .is_some_and(|sort| sort.is_descending && sort.column.is_name(first)),
                is_unique: analysis.instances.len() == 1 && is_unique(table, &names),
                limit: match &query.limit {
                    Some(limit) => Some(source(analysis.tokens, limit.expr)?),
                    None => None,
                },
                from: block.clauses?.from?.content,
                conditions: block.clauses?.conditions?.content,
                lock: Some(locking_clause(self.text, self.tokens))
                    .filter(|clause| !clause.is_empty())?,
            })
    }

    /// True if the read may wait for locks, and its FROM and WHERE lock the same rows in another statement.
    fn can_lock_ahead(self, analysis: &Analysis<'_>, block: &Block<'_>) -> bool {
        let has_options = block.tokens().is_none_or(|tokens| tokens.start > 0)
            || self
                .tokens
                .iter()
                .any(|token| token.kind == TokenKind::Hint);
        // INTO assigns its variables only after the rows have been read.
        let mut planner = self;
        planner.flags.writes_user_variables &= analysis
            .tokens
            .iter()
            .any(|token| token.kind == TokenKind::Op(Op::Assign));
        planner.can_run_twice()
            && analysis.is_understood
            && block.having.is_empty()
            && !has_options
            && !self.flags.uses_session_values()
            && !self.has_word(b"NOWAIT")
            && !self.has_word(b"FETCH")
    }
}

/// The first sharded table, if all are in one table group and restricted to the same keys.
fn common_keys(target: &Target) -> Option<&KeyedTable> {
    let Target::Keyed {
        tables,
        unsharded_on: None,
        ..
    } = target
    else {
        return None;
    };
    let first = tables.first()?;
    let group = |keyed: &KeyedTable| keyed.table.sharding().map(|sharding| sharding.group.id);
    let is_alike = |keyed: &KeyedTable| {
        !keyed.table.is_view() && group(keyed) == group(first) && keyed.points == first.points
    };
    tables.iter().all(is_alike).then_some(first)
}

fn leading_sort(analysis: &Analysis<'_>, block: &Block<'_>) -> Option<LeadingSort> {
    let item = analysis.queries.first()?.order_by.first()?;
    let mut column = item.value.plain_column()?;
    if let Binding::Item(position) = column.binding {
        column = block.value(position)?.plain_column()?;
    }
    Some(LeadingSort {
        column: column.name.last()?.value.clone(),
        is_descending: item.is_descending,
    })
}

fn is_unique(table: &Table, columns: &[&str]) -> bool {
    let is_given = |name: &String| columns.iter().any(|column| name.is_name(column));
    let mut keys = table.definition.unique_keys.iter();
    keys.any(|key| key.partial.is_empty() && key.columns.iter().all(is_given))
}
