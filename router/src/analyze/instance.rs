//! Table instances: the relation that each name in FROM refers to.

use crate::analyze::block::{BlockId, QueryId};
use crate::analyze::information_schema::ObjectTable;
use catalog::SameName;
use catalog::{KeyColumn, KeyType, Placement, Sharding, Table};
use sql::TokenRange;
use sql::budget;
use std::sync::Arc;

/// The index of a table instance in its statement. A self-joined table has two instances.
pub type TableInstanceId = usize;

/// A row source in FROM, UPDATE or DELETE.
#[derive(Debug, Clone)]
pub enum Relation {
    /// A table in the catalog.
    Table(Arc<Table>),
    /// A derived table.
    Derived {
        /// The query, once it has been analyzed.
        query: Option<QueryId>,
        /// The table is LATERAL: it may reference the preceding tables.
        is_lateral: bool,
    },
    /// A CTE: the query that has the WITH clause, and the index in its list.
    Cte(QueryId, usize),
    /// An information_schema table, with its description if it lists schema objects.
    InformationSchema(Option<&'static ObjectTable>),
    /// Any other table of a system schema.
    System,
    /// JSON_TABLE over a column or a literal.
    JsonTable,
    /// DUAL.
    Dual,
    /// A table that is not in the catalog, or an unsupported construct; the analysis then has a refusal.
    Unknown,
}

/// One reference to a table in FROM, UPDATE or DELETE.
#[derive(Debug, Clone)]
pub struct TableInstance {
    /// The referenced relation.
    pub relation: Relation,
    /// The alias, or the table name if there is no alias.
    pub alias: String,
    /// The alias as spelled in the statement, which result columns report as their table.
    pub label: String,
    /// The database, if the table is referenced without an alias.
    pub database: Option<String>,
    /// The column list that follows the alias.
    pub column_names: Vec<String>,
    /// The columns of a derived table or CTE that return a sharding key column, once they are traced.
    pub(super) derived_keys: Option<Vec<KeyColumn>>,
    /// The block that contains the reference.
    pub block: BlockId,
    /// The nesting depth of that block; 0 for the outermost.
    pub depth: usize,
    /// The token range, including alias and index hints.
    pub tokens: Option<TokenRange>,
}

/// Whether a table has a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HasColumn {
    /// The table has the column.
    Yes,
    /// The table does not have the column.
    No,
    /// The table's columns are not fully known.
    Maybe,
}

/// True for pseudo-columns that information_schema does not list: the primary key alias and the period
/// columns of system-versioned tables.
fn is_pseudo(column: &str) -> bool {
    let names = ["_rowid", "row_start", "row_end"];
    names.iter().any(|n| column.is_name(n))
}

impl TableInstance {
    /// The catalog table, if the instance refers to one.
    pub fn table(&self) -> Option<&Arc<Table>> {
        budget::spend(1);
        match &self.relation {
            Relation::Table(t) => Some(t),
            _ => None,
        }
    }

    /// The table's sharding, if it is sharded.
    pub fn sharding(&self) -> Option<&Sharding> {
        self.table()?.sharding()
    }

    /// True for a view that uses division or AVG: its columns have more digits than they display.
    pub(crate) fn is_view_with_division(&self) -> bool {
        let query = self.table().and_then(|t| t.definition.view.as_deref());
        query.is_some_and(|q| q.contains('/') || q.contains("avg("))
    }

    /// The table's placement, if it is in the catalog.
    pub fn placement(&self) -> Option<&Placement> {
        self.table().map(|t| &t.placement)
    }

    /// The sharding key of a table, or the key columns that a derived table or CTE returns.
    pub(super) fn key_columns(&self) -> &[KeyColumn] {
        match self.sharding() {
            Some(sharding) => &sharding.key,
            None => self.derived_keys.as_deref().unwrap_or_default(),
        }
    }

    /// True if IS NULL matches only stored NULLs in a key column. It has special meanings for dates and
    /// AUTO_INCREMENT columns.
    pub(super) fn is_plain_null(&self, part: usize) -> bool {
        let Some((column, table)) = self.key_columns().get(part).zip(self.table()) else {
            return false;
        };
        let plain = matches!(column.kind, KeyType::Integer { .. } | KeyType::Text { .. });
        let definition = table.definition.column(&column.name);
        plain && definition.is_some_and(|d| !d.auto_increment)
    }

    /// The number of columns for which constraints are collected: the sharding key columns, or the object
    /// name columns of an information_schema table.
    pub(crate) fn constraint_width(&self) -> usize {
        match &self.relation {
            Relation::InformationSchema(Some(o)) => o.columns().count(),
            _ => self.key_columns().len(),
        }
    }

    /// The index of `column` among the columns for which constraints are collected.
    pub fn constraint_column(&self, column: &str) -> Option<usize> {
        match &self.relation {
            Relation::InformationSchema(Some(o)) => o.columns().position(|c| c.is_name(column)),
            _ => self
                .key_columns()
                .iter()
                .position(|k| k.name.is_name(column)),
        }
    }

    /// Whether the instance has a column. The columns of derived tables and CTEs are not resolved here.
    pub fn has_column(&self, column: &str) -> HasColumn {
        budget::spend(8);
        match &self.relation {
            Relation::Table(t) => {
                if t.has_column(column) {
                    HasColumn::Yes
                } else if !t.definition.has_column_types() || is_pseudo(column) {
                    // A definition without types may be incomplete, and servers have unlisted columns.
                    HasColumn::Maybe
                } else {
                    HasColumn::No
                }
            }
            Relation::InformationSchema(_) if self.constraint_column(column).is_some() => {
                HasColumn::Yes
            }
            Relation::Dual => HasColumn::No,
            _ => HasColumn::Maybe,
        }
    }

    /// True if equal values of the two columns are placed and compared identically. Columns are numbered as
    /// in [`Self::constraint_column`].
    pub fn is_compatible(&self, column: usize, other: &Self, of_other: usize) -> bool {
        let is_schema = |i: &Self| matches!(i.relation, Relation::InformationSchema(Some(_)));
        if is_schema(self) && is_schema(other) {
            return true;
        }
        let both = self
            .key_columns()
            .get(column)
            .zip(other.key_columns().get(of_other));
        both.is_some_and(|(a, b)| a.kind.is_compatible(&b.kind))
    }
}
