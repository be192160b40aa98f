//! Builds and verifies global indexes (docs/decisions/global-indexes.md).
//!
//! Rows are read in the order of the unique key, not of the primary key: a row keeps its position there
//! unless its value changes, and then its writer adds the entry.

mod backfill;
mod build;
mod error;
mod handler;
mod key_access;
mod key_reader;
mod stale_entries;
mod verification;

pub use backfill::backfill;
pub use error::IndexError;
pub use handler::IndexJobHandler;
pub use verification::{KeyReport, VerifyScope, verify};
