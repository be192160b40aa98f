//! Translates MySQL table definitions and an allow-list of statements into PostgreSQL's SQL.
//!
//! No I/O. A construct is translated only if its result is known to be MySQL's for the types
//! involved. Anything else is an [`Obstacle`]: the statement then runs on the dialect shard, over the rows
//! that [`gather`] selects. See docs/decisions/postgresql.md.
//!
//! Values travel as *stored text*: their text form in UTF-8 and UTC, with binary strings in hexadecimal.

pub mod apply;
pub mod argument;
pub mod collation;
pub mod column;
pub mod conversion;
pub mod ddl;
pub mod gather;
pub mod insert;
pub mod names;
pub mod rows;
pub mod syntax;
pub mod table;
pub mod translate;

pub use table::PgTable;

/// Why a statement, definition or value has no exact equivalent in PostgreSQL, as a noun phrase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle(pub String);

impl std::fmt::Display for Obstacle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<&str> for Obstacle {
    fn from(what: &str) -> Self {
        Self(what.to_string())
    }
}

/// A row in stored text, with one value per column of its table.
pub type PgRow = Vec<Option<String>>;
