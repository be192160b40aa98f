//! Plans cross-shard statements that reference a table which is not in the catalog. Sessions share plans, and
//! only a session's connection knows whether it has a temporary table of that name.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::instance::TableInstance;
use crate::analyze::table_references::{FIRST_TEMPORARY_ID, is_temporary};
use crate::plan::{Plan, Planner};
use catalog::definition::{Column, TableDefinition};
use catalog::{Catalog, Placement, ShardId, Table, TableId, TableName};
use errors::{Cause, NameError};
use sql::Statement;
use std::sync::Arc;

/// A statement that can be planned only if its unknown table is a temporary table.
#[derive(Debug, Clone)]
pub struct TemporaryPlan {
    /// The unknown table.
    pub table: TableName,
    /// The error for a session that has no such temporary table.
    pub refusal: Refusal,
}

/// Returns a private copy of `catalog` in which a temporary table is an unsharded table without keys.
pub fn with_temporary_table(
    catalog: &Catalog,
    name: &TableName,
    shard: ShardId,
    columns: Vec<Column>,
) -> Catalog {
    let table = Table {
        id: TableId(FIRST_TEMPORARY_ID + catalog.tables.len() as u64),
        name: name.clone(),
        placement: Placement::Single(shard),
        definition: Arc::new(TableDefinition {
            columns,
            ..TableDefinition::default()
        }),
        auto_increment: None,
        options: Arc::default(),
    };
    let mut catalog = catalog.clone();
    Arc::make_mut(&mut catalog.tables).insert(name.clone(), Arc::new(table));
    catalog
}

/// The references to temporary tables in a statement.
pub(crate) fn temporary_instances<'s>(
    analysis: &'s Analysis<'_>,
) -> impl Iterator<Item = &'s TableInstance> {
    analysis
        .instances
        .iter()
        .filter(|i| i.table().is_some_and(|t| is_temporary(t)))
}

impl Planner<'_> {
    /// The plan for a refused statement: `Plan::Temporary` if the cause is an unknown table, else the
    /// refusal.
    pub(crate) fn refused(self, refusal: Refusal, statement: &Statement) -> Plan {
        let Cause::Names(NameError::NoSuchTable { database, table }) = refusal.cause() else {
            return Plan::Refuse(refusal);
        };
        if matches!(statement, Statement::Show(_)) {
            return Plan::Refuse(refusal);
        }
        let table = TableName::new(database, table);
        Plan::Temporary(Box::new(TemporaryPlan { table, refusal }))
    }
}
