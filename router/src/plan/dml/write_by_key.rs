//! Plans an UPDATE or DELETE as a locking read of its rows' keys, followed by writes by primary key
//! (Vitess's DML with input; docs/decisions/cross-shard-writes.md).

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block, BlockKind, Body, OrderItem, QueryId};
use crate::analyze::condition::source;
use crate::analyze::dml::{changed_columns, changed_instances, is_multi_table_delete};
use crate::analyze::expr_children::is_name;
use crate::analyze::instance::{Relation, TableInstance, TableInstanceId};
use crate::analyze::semi_join::JoinKeyType;
use crate::parse::statement_flags::StatementFlags;
use crate::parse::value_source::ValueSource;
use crate::plan::dml::staged_write::{CascadeHandling, StagedWrite, changes_implicitly};
use crate::plan::global_keys::GlobalKeys;
use crate::plan::routing::query_planner::keyed;
use crate::plan::select::lookup_join::LookupJoin;
use crate::plan::select::sql_template::SqlTemplate;
use crate::plan::{KeyedTable, Planner};

use catalog::{Capability, Placement, SameName, ShardId, Table};
use sql::ident::quote_name;
use sql::{Flavor, TokenKind, TokenRange};
use sqlparser::ast::Expr;
use std::sync::Arc;

/// A planned write by primary key. It has at least one of the inputs `join` and `query`.
#[derive(Debug, Clone)]
pub(crate) struct WriteByKey {
    pub target: WriteTarget,
    /// The sharded tables, including the target.
    pub keyed: Vec<KeyedTable>,
    /// The shard of the first unsharded table.
    pub unsharded_on: Option<ShardId>,
    pub flavor: Flavor,
    pub join: Option<LookupJoin>,
    /// A SELECT up to its LIMIT.
    pub query: Option<SqlTemplate>,
    pub limit: Option<ValueSource>,
    /// The write up to its WHERE.
    pub head: SqlTemplate,
    /// ORDER BY, or nothing. The write has it too, for unique keys, foreign keys and triggers.
    pub order: SqlTemplate,
    /// The assignments that must turn out to change nothing.
    pub restated: Vec<RestatedKey>,
    /// For a table without a primary key: the WHERE clause that each shard repeats, with its share of LIMIT.
    pub condition: Option<SqlTemplate>,
}

/// A constant for the sharding key or the id. An ORM's save assigns them the values that they already have.
#[derive(Debug, Clone)]
pub(crate) struct RestatedKey {
    pub column: String,
    pub value: ValueSource,
}

/// The table of a write by primary key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteTarget {
    /// The columns that the input returns. They include the global keys if the write may change those.
    pub keys: Arc<GlobalKeys>,
    /// True for a DELETE.
    pub deletes: bool,
    /// How to treat a row that a cascade has already deleted.
    pub cascaded: CascadeHandling,
}

impl Planner<'_> {
    /// Plans a statement that changes one table, with values from each row's shard. Unless it `can_stage`,
    /// which triggers often rule out, the plan may lock more than a staged write would.
    pub(super) fn write_by_key(
        self,
        analysis: &Analysis<'_>,
        staged: &StagedWrite,
        can_stage: bool,
    ) -> Option<WriteByKey> {
        let block = analysis.blocks.first()?;
        let [instance] = changed_instances(analysis)?[..] else {
            return None;
        };
        let table = instance.table()?;
        let derived = derived_keys(analysis, table);
        let finder = derived
            .and_then(|id| analysis.block_of(id))
            .unwrap_or(block);
        let derived = derived.map(|id| &analysis.queries[id]);
        let order_by = derived.map_or(&block.order_by, |query| &query.order_by);
        let limit = derived.map_or(&block.limit, |query| &query.limit);
        let uses = analysis.instances_of(table.id);
        let (([found], None) | ([_, found], Some(_))) = (&uses[..], derived) else {
            return None;
        };
        let others = analysis.instances.iter().filter(|i| i.table().is_none());
        let is_joined = block.instances.len() > 1 || is_multi_table_delete(analysis);
        let is_ordered = !block.order_by.is_empty() || block.limit.is_some();
        if staged.ignores
            || staged.returning
            || table.placement == Placement::Reference
            || is_joined && (is_ordered || reads_assigned_column(analysis, block))
            || derived.is_some() && (is_joined || is_ordered)
            || others.count() > usize::from(derived.is_some())
            || !self.can_split_write(analysis, block)
            || !self.has_local_values(analysis, block, uses[0])
            || !order_by.iter().all(sorts_by_own_row)
            || !self.triggers_allow_write_by_key(table)
        {
            return None;
        }
        let restated = if can_stage {
            Vec::new()
        } else {
            restated_keys(analysis, block, table)?
        };
        let keys = self.input_keys(block, table, &restated)?;
        let qualifier = quote_name(&analysis.instances[*found].label) + ".";
        let mut items = keys.select_list(&qualifier);
        if block.limit.is_some() && block.order_by.is_empty() {
            items += &use_of_all_columns(table);
        }
        // The names become part of statements in the client's character set.
        if !items.is_ascii() || !table.name.quoted().is_ascii() {
            return None;
        }
        let join = LookupJoin::for_write(analysis, *found, &items, keys.columns.len())
            .filter(|_| !is_ordered);
        // FOR UPDATE would lock the other tables of a join exclusively.
        let query =
            input_query(finder, &items).filter(|_| !can_stage || !is_joined && join.is_none());
        let order = order_clause(order_by)?;
        (join.is_some() || query.is_some()).then_some(WriteByKey {
            target: WriteTarget {
                keys,
                deletes: matches!(block.kind, BlockKind::Delete(_)),
                cascaded: staged.order.cascaded,
            },
            keyed: keyed(analysis),
            unsharded_on: analysis
                .instances
                .iter()
                .find_map(|i| match i.placement()? {
                    Placement::Single(shard) => Some(*shard),
                    _ => None,
                }),
            flavor: self.ctx.flavor,
            join,
            query: query.map(|query| query.then(order)),
            limit: match limit {
                Some(limit) => Some(source(analysis.tokens, limit.expr)?),
                None => None,
            },
            head: write_head(block, instance)?,
            order: order_clause(&block.order_by)?,
            restated,
            condition: None,
        })
    }

    /// Plans a statement with LIMIT on one table without a primary key. The input only shows how many of the
    /// rows each shard has.
    pub(super) fn write_by_count(self, analysis: &Analysis<'_>) -> Option<WriteByKey> {
        let ([block], [instance]) = (&analysis.blocks[..], &analysis.instances[..]) else {
            return None;
        };
        let table = instance
            .table()
            .filter(|table| table.definition.lacks_primary_key() && table.sharding().is_some())?;
        let changed = match block.kind {
            BlockKind::Update(update) => changed_columns(update),
            _ => Vec::new(),
        };
        let is_fixed =
            |name: &String| is_key_or_id(table, name) || table.is_globally_unique_column(name);
        let mut implicit = table
            .definition
            .columns
            .iter()
            .filter(|column| !changed.is_empty() && changes_implicitly(table, column));
        if changed.iter().any(is_fixed)
            || implicit.any(|column| is_fixed(&column.name))
            || self.has_word(b"IGNORE")
            || self.has_word(b"RETURNING")
            || !self.can_split_write(analysis, block)
            || !block.order_by.iter().all(sorts_by_own_row)
            || !self.triggers_allow_write_by_key(table)
        {
            return None;
        }
        let keys = Arc::new(GlobalKeys::without_keys(table)?);
        let items = keys.select_list(&(quote_name(&instance.label) + "."));
        let clauses = block.clauses?;
        let order = order_clause(&block.order_by)?;
        let head_end = clauses.set.or(clauses.from)?.whole.end;
        let condition = clauses
            .conditions
            .map(|conditions| SqlTemplate::default().text(" ").excerpt(conditions.whole));
        items.is_ascii().then_some(WriteByKey {
            target: WriteTarget {
                keys,
                deletes: self.deletes(),
                cascaded: self
                    .change_order(Some(analysis), &mut [table.clone()])
                    .cascaded,
            },
            keyed: keyed(analysis),
            unsharded_on: None,
            flavor: self.ctx.flavor,
            join: None,
            query: Some(input_query(block, &items)?.then(order.clone())),
            limit: Some(source(analysis.tokens, block.limit.as_ref()?.expr)?),
            head: SqlTemplate::default().excerpt(TokenRange::new(0, head_end)),
            order,
            restated: Vec::new(),
            condition: Some(condition.unwrap_or_default()),
        })
    }

    /// True if the statement's parts mean the same as statements of their own, and all its reads can lock.
    fn can_split_write(self, analysis: &Analysis<'_>, block: &Block<'_>) -> bool {
        let flags = self.flags;
        let is_plain_table = |t: &Arc<Table>| {
            !t.is_view()
                && !t.definition.non_transactional
                && self
                    .ctx
                    .catalog
                    .placement_has(&t.placement, Capability::InnoDb)
        };
        let has_effects =
            flags.writes_user_variables || flags.sets_last_insert_id || flags.named_locks;
        // SET is evaluated once per row, but an input may evaluate its clauses repeatedly.
        let set = block.clauses.and_then(|clauses| clauses.set);
        let mut input = self.tokens.to_vec();
        input.drain(set.map_or(0..0, |set| set.whole.start as usize..set.whole.end as usize));
        let input = StatementFlags::of(self.text, &input);
        // Shards may share a server_id, and then return the same UUID_SHORT() values.
        let needs_one_server =
            flags.server_specific || flags.sequences || self.has_call(b"UUID_SHORT");
        let varies = needs_one_server || input.non_deterministic || input.uses_session_values();
        !(has_effects || varies || flags.locking || flags.may_block || analysis.has_unknown_syntax)
            && analysis.is_exactly_analyzed()
            && sql::parse::verb_at(self.text, self.tokens) == 0
            && !self.has_call(b"PARTITION")
            && self.tokens.iter().all(|t| t.kind != TokenKind::Hint)
            && analysis
                .instances
                .iter()
                .all(|i| i.table().is_none_or(is_plain_table))
            && analysis
                .queries
                .iter()
                .all(|q| matches!(q.body, Body::Block(_)))
            && analysis.calls.iter().all(|c| {
                c.function.is_some() && !c.is_stored && !c.is_full_text() && !c.is_seeded()
            })
    }

    /// True if a shard can evaluate SET, given only the key of a row of the target.
    fn has_local_values(
        self,
        analysis: &Analysis<'_>,
        block: &Block<'_>,
        target: TableInstanceId,
    ) -> bool {
        let is_alone = block.instances.len() == 1;
        let allows_subqueries =
            is_alone && !self.flags.non_deterministic && analysis.has_colocated_values();
        block.assignments.iter().map(|set| &set.value).all(|e| {
            (e.queries.is_empty() || allows_subqueries && !e.has_unresolved)
                && (is_alone || !e.has_unresolved && e.instances.iter().all(|i| *i == target))
        })
    }

    /// The columns that the input must return; `None` if rows may move, or cannot be named by literals.
    fn input_keys(
        self,
        block: &Block<'_>,
        table: &Arc<Table>,
        restated: &[RestatedKey],
    ) -> Option<Arc<GlobalKeys>> {
        let locator = GlobalKeys::locator(table)?;
        let mut primary = locator.primary()?.columns.iter();
        if !primary.all(|at| JoinKeyType::of(&locator.columns[*at].column).is_some()) {
            return None;
        }
        let mut is_tracked = !table.options.global_indexes.is_empty();
        if let BlockKind::Update(update) = block.kind {
            let mut changed = changed_columns(update);
            changed.retain(|name| restated.iter().all(|key| key.column != *name));
            is_tracked = changed.iter().any(|c| table.is_globally_unique_column(c));
            let is_fixed = |name: &String| {
                is_key_or_id(table, name) || is_tracked && locator.position(name).is_some()
            };
            // The new values of global keys are read by the old primary key.
            let mut parts = locator.columns.iter();
            let loses_rows =
                is_tracked && parts.any(|part| changes_implicitly(table, &part.column));
            if loses_rows || changed.iter().any(is_fixed) {
                return None;
            }
        }
        if is_tracked {
            GlobalKeys::of(self.ctx.catalog, table).ok()?
        } else {
            Some(Arc::new(locator))
        }
    }
}

/// True for a column of the sharding key, the AUTO_INCREMENT column, and an unknown column.
fn is_key_or_id(table: &Table, name: &str) -> bool {
    table
        .sharding()
        .is_some_and(|s| s.key_index(name).is_some())
        || table
            .definition
            .column(name)
            .is_none_or(|c| c.auto_increment)
}

/// The assignments that may change the sharding key or the id; `None` unless all are constants.
fn restated_keys(
    analysis: &Analysis<'_>,
    block: &Block<'_>,
    table: &Table,
) -> Option<Vec<RestatedKey>> {
    let mut restated = Vec::new();
    if let BlockKind::Update(update) = block.kind {
        let changed = changed_columns(update);
        for assignment in &block.assignments {
            let column = assignment.column.last()?.value.clone();
            if changed.contains(&column) && is_key_or_id(table, &column) {
                let value = source(analysis.tokens, assignment.value.expr)?;
                restated.push(RestatedKey { column, value });
            }
        }
    }
    Some(restated)
}

/// False for a subquery, and for a constant, which the input could take for a position in its select list.
fn sorts_by_own_row(item: &OrderItem<'_>) -> bool {
    item.value.queries.is_empty() && !item.value.columns.is_empty()
}

fn order_clause(items: &[OrderItem<'_>]) -> Option<SqlTemplate> {
    let excerpt = |item: &OrderItem<'_>| Some(SqlTemplate::default().excerpt(item.tokens?));
    Some(SqlTemplate::order_by(
        items.iter().map(excerpt).collect::<Option<_>>()?,
    ))
}

/// The inner query of `WHERE id IN (SELECT id FROM (SELECT id FROM target ...) x)`, which finds exactly the
/// rows to write. Clients nest it because servers reject LIMIT, and MySQL the target, directly under IN.
fn derived_keys(analysis: &Analysis<'_>, table: &Table) -> Option<QueryId> {
    let key = only(&table.definition.whole_primary_key()?.columns)?;
    let is_key = |e: &AnalyzedExpr<'_>| Some(only(&e.columns)?.name.last()?.value.is_name(key));
    let source_of_keys = |id: QueryId| {
        let query = &analysis.queries[id];
        let block = analysis.block_of(id)?;
        let item = only(&block.items).filter(|item| item.alias.is_none())?;
        let is_plain = is_key(item.value().filter(|value| is_name(value.expr))?)?
            && (query.outer.is_empty() && !query.has_unresolved && query.ctes.is_empty())
            && (query.offset.is_none() && query.ast.fetch.is_none())
            && (block.group_by.is_empty()
                && block.having.is_empty()
                && !analysis.combines_rows(block));
        is_plain.then_some(&analysis.instances[*only(&block.instances)?])
    };
    let condition = only(&analysis.blocks.first()?.conditions)?;
    let wrapper = *only(&condition.queries)?;
    let Relation::Derived { query, .. } = source_of_keys(wrapper)?.relation else {
        return None;
    };
    let is_exact = matches!(condition.expr, Expr::InSubquery { expr, negated: false, .. } if is_name(expr))
        && is_key(condition)?
        && analysis.block_of(wrapper)?.conditions.is_empty()
        && analysis.queries[wrapper].expressions().is_empty()
        && source_of_keys(query?)?.table()?.id == table.id;
    query.filter(|_| is_exact)
}

fn only<T>(items: &[T]) -> Option<&T> {
    items.first().filter(|_| items.len() == 1)
}

/// True if a value may depend on an earlier assignment, whose effect a multi-table UPDATE may not see.
fn reads_assigned_column<'a>(analysis: &Analysis<'a>, block: &Block<'a>) -> bool {
    block.assignments.iter().enumerate().any(|(n, set)| {
        let mut read = set
            .value
            .columns
            .iter()
            .filter_map(|c| analysis.base_column(c));
        read.any(|column| {
            let column = column.definition;
            let mut earlier = block.assignments[..n]
                .iter()
                .filter_map(|set| set.column.last());
            earlier.any(|name| column.generated.is_some() || name.value.is_name(&column.name))
        })
    })
}

/// A select item that rules out covering indexes, which would start with other rows than the write.
fn use_of_all_columns(table: &Table) -> String {
    let columns = table.definition.columns.iter();
    let stored = columns.filter(|c| c.generated.is_none() && c.name.is_ascii());
    let tests = stored.map(|c| format!(", ISNULL({})", quote_name(&c.name)));
    format!(", COALESCE(0{})", String::from_iter(tests))
}

fn input_query(block: &Block<'_>, items: &str) -> Option<SqlTemplate> {
    let clauses = block.clauses?;
    let tables = match block.kind {
        BlockKind::Update(_) => clauses.items?,
        _ => clauses.using.or(clauses.from)?,
    };
    let select = SqlTemplate::default().text(format!("SELECT {items} FROM "));
    let select = select.excerpt(tables.content);
    Some(match clauses.conditions {
        Some(conditions) => select.text(" ").excerpt(conditions.whole),
        None => select,
    })
}

fn write_head(block: &Block<'_>, target: &TableInstance) -> Option<SqlTemplate> {
    let mut table = target.table()?.name.quoted();
    let deletes = matches!(block.kind, BlockKind::Delete(_));
    // MariaDB allows an alias only in the multi-table form of DELETE.
    if target.database.is_none() && !(deletes && block.order_by.is_empty()) {
        table += &format!(" AS {}", quote_name(&target.label));
    }
    if deletes {
        return Some(SqlTemplate::default().text(format!("DELETE FROM {table}")));
    }
    let head = SqlTemplate::default().text(format!("UPDATE {table} FORCE INDEX (PRIMARY) SET "));
    Some(head.excerpt(block.clauses?.set?.content))
}
