//! Plans repartitions: rows are redistributed into temporary tables on all shards, by the key of a join,
//! GROUP BY, DISTINCT or window partition. The tables have the real tables' names, so the unchanged statement
//! is then shard-local (docs/decisions/cross-shard-queries.md).
//!
//! A candidate is checked by analyzing the statement against a catalog in which its tables are sharded that
//! way. This happens for each execution that is too large for a gather, because the sizes decide what moves.

use super::gather::reopen::{ReopenRewrite, avoid_reopen, copy_name};
use super::merge::Merge;
use super::partial_aggregation::Partial;
use crate::analyze::Analysis;
use crate::analyze::context::PlanContext;
use crate::analyze::dml::updates_key;
use crate::analyze::partition_keys::PartitionKey;
use crate::analyze::table_references::referenced_tables;
use crate::parse::statement_flags::StatementFlags;
use crate::parse::trailing_clauses::body;
use crate::plan::{KeyedTable, Planner, Shards};
use catalog::definition::TableDefinition;
use catalog::{
    Capability, Catalog, Function, GroupId, KeyColumn, KeyType, Placement, Sharding, Table,
    TableId, TableName,
};
use sql::{Lexed, Statement, Token};
use std::sync::Arc;

/// The table group of the rows that are hashed over all shards. No catalog allocates this id.
const HASHED_GROUP: GroupId = GroupId(u64::MAX);
/// The duplicates of temporary tables have ids from here on, which no catalog reaches.
const FIRST_DUPLICATE_ID: u64 = 1 << 61;

/// How many times more rows than a gather a repartition may copy, if it has a choice.
const COPIES_PER_ROW_MAX: u64 = 3;

/// Which shards get the rows of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowDistribution {
    /// Each row stays on its shard.
    Local,
    /// Each row goes to the shard of this key.
    Moved(Sharding),
    /// Every shard gets all rows.
    Replicated,
}

/// The distribution of all tables of a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partitioning {
    /// The shards that run the statement, in ascending order; at least two.
    pub shards: Shards,
    /// The tables that are not replicated.
    tables: Vec<(Arc<Table>, RowDistribution)>,
}

/// What the choice of a partitioning depends on, besides the statement.
#[derive(Clone, Copy)]
pub struct RepartitionFacts<'a> {
    /// The estimated number of rows that the statement needs of a table.
    pub rows_of: &'a dyn Fn(&TableName) -> u64,
    /// The types of these columns as a sharding key; `None` unless equal values are certain to meet.
    pub key_of: fn(&TableDefinition, &[String]) -> Option<Vec<KeyColumn>>,

    /// A gather would exceed its limit.
    pub is_required: bool,
}

/// A query on repartitioned tables.
#[derive(Debug)]
pub(crate) struct RepartitionedQuery {
    pub(crate) partitioning: Partitioning,
    /// The statement that the plans below refer to, if it is not the client's.
    pub(crate) rewrite: Option<ReopenRewrite>,
    /// The shards' rows only need to be concatenated.
    pub(crate) is_scatter: bool,
    pub(crate) merge: Option<Merge>,
    pub(crate) partial: Option<Partial>,
}

impl Partitioning {
    /// Which shards get the rows of `table`.
    pub fn of(&self, table: &TableName) -> &RowDistribution {
        let found = self.tables.iter().find(|(own, _)| own.name == *table);
        found.map_or(&RowDistribution::Replicated, |(_, distribution)| {
            distribution
        })
    }

    /// Distributes the tables by `keys`. If one is sharded that way, the largest such table stays, and the
    /// others follow it.
    fn by_keys(
        keys: &[PartitionKey],
        catalog: &Catalog,
        facts: RepartitionFacts<'_>,
    ) -> Option<Self> {
        let keys = keys
            .iter()
            .filter(|key| key.table.placement != Placement::Reference);
        let in_place = keys
            .clone()
            .filter(|key| key.is_sharding_key() && can_stay(&key.table, catalog));
        let anchor = in_place.max_by_key(|key| (facts.rows_of)(&key.table.name));
        let mut group = anchor
            .and_then(|key| key.table.sharding())
            .map(|sharding| sharding.group.clone());
        let mut tables = Vec::new();
        for key in keys {
            let own_group = key.table.sharding().map(|sharding| sharding.group.id);
            if key.is_sharding_key()
                && group
                    .as_ref()
                    .is_some_and(|group| Some(group.id) == own_group)
            {
                tables.push((key.table.clone(), RowDistribution::Local));
                continue;
            }
            let columns = routable_key(key, facts)?;
            let sharding = match group {
                Some(group) => Sharding::in_group(columns, group),
                None => {
                    let shards = Vec::from_iter(catalog.open_shards());
                    Sharding::new(columns, Function::even_hash(&shards), HASHED_GROUP)
                }
            };
            let sharding = sharding.ok()?;
            group = Some(sharding.group.clone());
            tables.push((key.table.clone(), RowDistribution::Moved(sharding)));
        }
        let shards = Shards::from(group?.shards());
        (shards.len() > 1).then_some(Self { shards, tables })
    }

    /// Keeps only the tables that stay, so that all others are replicated.
    fn without_moves(&self) -> Option<Self> {
        let mut local = self.clone();
        local
            .tables
            .retain(|(_, distribution)| *distribution == RowDistribution::Local);
        (1..self.tables.len())
            .contains(&local.tables.len())
            .then_some(local)
    }

    /// The cost of copying the rows of `tables`, in halves of a moved row; `None` if a gather is possible and
    /// far cheaper.
    fn cost(&self, tables: &[&Arc<Table>], facts: RepartitionFacts<'_>) -> Option<u64> {
        let mut total = 0u64;
        let mut gathered = 0u64;
        for table in tables {
            let moved = (facts.rows_of)(&table.name).max(1).saturating_mul(2);
            total = total.saturating_add(match self.of(&table.name) {
                RowDistribution::Local => moved / 2,
                RowDistribution::Moved(_) => moved,
                RowDistribution::Replicated => moved.saturating_mul(self.shards.len() as u64),
            });
            gathered = gathered.saturating_add(moved);
        }
        (facts.is_required || total / COPIES_PER_ROW_MAX <= gathered).then_some(total)
    }

    /// True if the shards have the rows of all `tables` already.
    fn changes_nothing(&self, tables: &[&Arc<Table>]) -> bool {
        let stays = |table: &&Arc<Table>| {
            table.placement == Placement::Reference
                || *self.of(&table.name) == RowDistribution::Local
        };
        tables.iter().all(stays)
    }

    /// The catalog in which `tables`, and the `duplicates` of their temporary tables, are distributed so.
    fn catalog(&self, real: &Catalog, tables: &[&Arc<Table>], duplicates: &[TableName]) -> Catalog {
        let mut catalog = real.clone();
        for table in tables {
            let mut placed = Table::clone(table);
            match self.of(&table.name) {
                RowDistribution::Local => {}
                RowDistribution::Moved(sharding) => {
                    placed.placement = Placement::Sharded(sharding.clone().into())
                }
                RowDistribution::Replicated => placed.placement = Placement::Reference,
            }
            for number in (0..duplicates.len()).filter(|number| duplicates[*number] == table.name) {
                catalog.insert_table(Table {
                    id: TableId(FIRST_DUPLICATE_ID + number as u64),
                    name: TableName::new(&table.name.database, copy_name(number)),
                    ..placed.clone()
                });
            }
            catalog.insert_table(placed);
        }
        catalog
    }
}

/// True if the shards of `table` can hold temporary tables and share the work.
fn can_stay(table: &Table, catalog: &Catalog) -> bool {
    catalog.placement_has(&table.placement, Capability::NativeSql)
        && table
            .sharding()
            .is_some_and(|sharding| sharding.shards().len() > 1)
}

/// The typed columns of a key whose fetched values can be routed.
fn routable_key(key: &PartitionKey, facts: RepartitionFacts<'_>) -> Option<Vec<KeyColumn>> {
    let definition = &key.table.definition;
    // Different timestamps are equal as local times when daylight saving time ends.
    let is_routable = |column: &KeyColumn| {
        !matches!(column.kind, KeyType::Timestamp { .. })
            && definition
                .column(&column.name)
                .is_some_and(|own| !own.may_change_in_utf8())
    };
    (facts.key_of)(definition, &key.columns).filter(|columns| columns.iter().all(is_routable))
}

/// A statement for which a repartition is planned.
#[derive(Clone, Copy)]
pub(crate) struct RepartitionPlanner<'a> {
    pub ctx: PlanContext<'a>,
    pub text: &'a [u8],
    pub tokens: &'a [Token],
    pub flags: StatementFlags,
    pub facts: RepartitionFacts<'a>,
}

impl RepartitionPlanner<'_> {
    /// Plans a query, with the cheapest partitioning under which the shards can run it.
    pub(crate) fn query(self) -> Option<RepartitionedQuery> {
        self.analyze(|planner, analysis| {
            if !planner.is_decomposable(analysis) {
                return None;
            }
            let is_colocated = planner.analyzed(&Statement::Query, analysis).is_ok()
                && !analysis.needs_gather
                && !analysis.any_placement(|placement| matches!(placement, Placement::Single(_)));
            let tables = analysis.base_tables();
            let rewrite = self.without_reopen(&tables)?;
            let plan = |partitioning: Partitioning| {
                // A locking read has no operator but the gather, so even copying its rows in place helps.
                let changes_nothing = partitioning.changes_nothing(&tables);
                if changes_nothing && !self.flags.locking {
                    return None;
                }
                let needs_whole_groups = is_colocated && !changes_nothing;
                self.colocated_query(partitioning, &tables, rewrite.as_ref(), needs_whole_groups)
            };
            self.candidates(analysis).into_iter().find_map(plan)
        })
    }

    /// Plans a staged write that changes the rows of `changed`. `is_allowed` has the last word on it.
    pub(crate) fn write(
        self,
        changed: &[Arc<Table>],
        is_allowed: impl FnOnce(&Analysis<'_>) -> bool,
    ) -> Option<Partitioning> {
        self.analyze(|_, analysis| {
            let tables = analysis.base_tables();
            let is_shard_local = |partitioning: &Partitioning| {
                let has_one_place = |table: &Arc<Table>| {
                    *partitioning.of(&table.name) != RowDistribution::Replicated
                };
                let catalog = &partitioning.catalog(self.ctx.catalog, &tables, &[]);
                let ctx = PlanContext {
                    catalog,
                    ..self.ctx
                };
                let check = |_: Planner<'_>, placed: &mut Analysis<'_>| {
                    // A subquery in SET would see the new key, and need the rows of another shard.
                    let mut assignments = placed.blocks.iter().flat_map(|block| &block.assignments);
                    let reads_new_key =
                        updates_key(placed) && assignments.any(|set| !set.value.queries.is_empty());
                    Some(placed.is_shard_local_write() && !reads_new_key)
                };
                changed.iter().all(has_one_place)
                    && RepartitionPlanner { ctx, ..self }.analyze(check) == Some(true)
            };
            let candidates = is_allowed(analysis).then(|| self.candidates(analysis))?;
            candidates.into_iter().find(is_shard_local)
        })
    }

    /// Applies `plan` to the statement, as if it took no locks: the fetches take those.
    fn analyze<T>(
        self,
        plan: impl FnOnce(Planner<'_>, &mut Analysis<'_>) -> Option<T>,
    ) -> Option<T> {
        let Self {
            ctx, text, tokens, ..
        } = self;
        let names = &referenced_tables(ctx.catalog, ctx.database, text, tokens);
        let body = body(text, tokens);
        let parsed = sql::parse::parse(text, body, ctx.mode).ok()?;
        let mut analysis = Analysis::of(ctx, text, body, &parsed);
        let has_view = names.tables.iter().any(|table| table.is_view());
        if has_view
            || analysis.refusal.is_some()
            || analysis.system
            || !analysis.is_exactly_analyzed()
        {
            return None;
        }
        let flags = StatementFlags {
            locking: false,
            ..self.flags
        };
        plan(
            Planner {
                ctx,
                text,
                tokens,
                flags,
                names,
            },
            &mut analysis,
        )
    }

    /// The possible partitionings, the cheapest first.
    fn candidates(self, analysis: &Analysis<'_>) -> Vec<Partitioning> {
        let tables = analysis.base_tables();
        let mut candidates = Vec::new();
        for keys in analysis.partition_keys() {
            let Some(by_keys) = Partitioning::by_keys(&keys, self.ctx.catalog, self.facts) else {
                continue;
            };
            for partitioning in by_keys.without_moves().into_iter().chain([by_keys]) {
                candidates.extend(
                    partitioning
                        .cost(&tables, self.facts)
                        .map(|cost| (cost, partitioning)),
                );
            }
        }
        // The sort is stable, so that of two keys the one with more columns, which spreads better, wins.
        candidates.sort_by_key(|(cost, _)| *cost);
        candidates
            .into_iter()
            .map(|(_, partitioning)| partitioning)
            .collect()
    }

    /// The rewrite that MySQL needs if all `tables` are temporary ones. The outer `None` means that there is
    /// no such rewrite.
    fn without_reopen(self, tables: &[&Arc<Table>]) -> Option<Option<ReopenRewrite>> {
        if self.ctx.flavor.mariadb {
            return Some(None);
        }
        let names = Vec::from_iter(tables.iter().map(|table| table.name.clone()));
        avoid_reopen(self.ctx, self.text, self.tokens, &names, None).ok()
    }

    /// Plans the query for tables that are distributed by `partitioning`; `None` unless it is shard-local.
    fn colocated_query(
        self,
        partitioning: Partitioning,
        tables: &[&Arc<Table>],
        rewrite: Option<&ReopenRewrite>,
        needs_whole_groups: bool,
    ) -> Option<RepartitionedQuery> {
        let duplicates = rewrite.map_or(&[][..], |rewrite| &rewrite.copies);
        let catalog = &partitioning.catalog(self.ctx.catalog, tables, duplicates);
        let text = rewrite.map_or(self.text, |rewrite| &rewrite.text);
        let lexed = Lexed::new(text, self.ctx.mode, self.ctx.flavor).ok()?;
        let placed = RepartitionPlanner {
            ctx: PlanContext {
                catalog,
                ..self.ctx
            },
            text,
            tokens: &lexed.tokens,
            ..self
        };
        placed.analyze(|planner, analysis| {
            planner.analyzed(&Statement::Query, analysis).ok()?;
            let has_whole_groups = analysis
                .shard_local
                .is_some_and(|local| local.has_whole_groups);
            if analysis.needs_gather || needs_whole_groups && !has_whole_groups {
                return None;
            }
            let is_scatter = analysis.obstacle.is_none();
            let merge = planner.merge(analysis).filter(|_| !is_scatter);
            let mut partial = planner
                .partial(analysis, None, None)
                .filter(|_| !is_scatter);
            // A key that no partition covers may be on any shard.
            for keyed in partial
                .iter_mut()
                .flat_map(|partial| &mut partial.parts)
                .flat_map(|part| &mut part.1)
            {
                *keyed = KeyedTable::everywhere(keyed.table.clone());
            }
            (is_scatter || merge.is_some() || partial.is_some()).then(|| RepartitionedQuery {
                partitioning,
                rewrite: rewrite.cloned(),
                is_scatter,
                merge,
                partial,
            })
        })
    }
}
