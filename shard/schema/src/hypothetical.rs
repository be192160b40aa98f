//! Tables as they would be under another sharding rule, and the cost of plans for them. EXPLAIN SHARD and
//! `shardctl advise` base their advice on these.

use crate::global_index::plan_indexes;
use crate::key::{auto_increment, sharding_key};
use catalog::global_index::IndexState;
use catalog::{Catalog, GroupId, Placement, Sharding, Table};
use router::Operator;
use std::sync::Arc;

/// The cost class of a plan, from cheapest to most expensive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PlanCost {
    /// One shard has all the rows.
    OneShard,
    /// Several shards run the statement on their own rows.
    Scatter,
    /// Rows are copied between shards.
    Gather,
}

impl PlanCost {
    /// Classifies an operator.
    pub fn of(operator: &Operator) -> PlanCost {
        match operator {
            Operator::Any => PlanCost::OneShard,
            _ if operator.only_shard().is_some() => PlanCost::OneShard,
            Operator::WriteByKey(route) if route.join.is_some() => PlanCost::Gather,
            Operator::Gather(_)
            | Operator::Stage(_)
            | Operator::InsertSelect(_)
            | Operator::LookupJoin(_)
            | Operator::Broadcast(_) => PlanCost::Gather,
            _ => PlanCost::Scatter,
        }
    }
}

/// Returns `table` as it would be after RESHARD BY HASH (`column`); `None` if that cannot be a sharding key.
pub fn sharded_by(catalog: &Catalog, table: &Table, column: &str) -> Option<Table> {
    let key = sharding_key(&table.definition, &[column.to_string()]).ok()?;
    let function = catalog.default_hash();
    let sharding = Sharding::new(key, function, GroupId(0)).ok()?;
    // Tables with the same placement belong to one table group.
    let mut groups = catalog.groups.values();
    let sharding = match groups.find(|group| group.is_placed_like(&sharding.group)) {
        Some(group) => Sharding::in_group(sharding.key, group.clone()).ok()?,
        None => sharding,
    };
    Some(Table {
        placement: Placement::Sharded(Box::new(sharding)),
        auto_increment: auto_increment(&table.definition),
        ..table.clone()
    })
}

/// Returns the catalog as it would be once the missing global indexes of a database are built.
pub fn with_built_indexes(catalog: &Catalog, database: &str) -> Catalog {
    let mut out = catalog.clone();
    for table in catalog
        .tables
        .values()
        .filter(|t| t.name.database == database)
    {
        let mut table = Table::clone(table);
        for mut new in plan_indexes(catalog, &table).unwrap_or_default() {
            new.index.state = IndexState::Public;
            Arc::make_mut(&mut table.options)
                .global_indexes
                .push(new.index);
            out.insert_table(new.table);
        }
        out.insert_table(table);
    }
    out
}
