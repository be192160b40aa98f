//! The inputs to analysis and planning other than the statement.

use catalog::{Catalog, Table, TableName};
use sql::{Flavor, LexMode, ObjectName};
use std::sync::Arc;

/// The context in which a statement is planned.
#[derive(Debug, Clone, Copy)]
pub struct PlanContext<'a> {
    /// The catalog snapshot.
    pub catalog: &'a Catalog,
    /// The current database, as set on the shards.
    pub database: Option<&'a str>,
    /// The current database is the virtual database `shardwright`, which no shard has.
    pub in_virtual_database: bool,
    /// The lexer settings of the session.
    pub mode: LexMode,
    /// The server flavor of the shards.
    pub flavor: Flavor,
}

impl<'a> PlanContext<'a> {
    /// The catalog's table that `name` refers to.
    pub(crate) fn table(&self, name: &ObjectName) -> Option<&'a Arc<Table>> {
        let database = name.database.as_deref().or(self.database)?;
        self.catalog.table(database, &name.name)
    }

    /// Completes `name` with the current database; `None` if that is needed and there is none.
    pub(crate) fn full_name(&self, name: &ObjectName) -> Option<TableName> {
        let database = name.database.as_deref().or(self.database)?;
        Some(TableName::new(database, &name.name))
    }
}
