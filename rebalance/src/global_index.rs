//! Builds and verifies global indexes (docs/decisions/global-indexes.md).
//!
//! Rows are read in the order of the unique key, not of the primary key: a row keeps its position there
//! unless its value changes, and then its writer adds the entry.

mod build;
mod handler;
mod key_access;
mod key_reader;
mod stale_entries;
mod verification;

pub use handler::IndexJobHandler;
pub use verification::{KeyReport, VerifyScope, verify};

use crate::ReshardError;
use crate::server::connections::Servers;
use build::IndexBuild;
use catalog::{Catalog, Table};
use meta_client::MetaService;
use shard::{ShardDirectory, ShardError};
use std::sync::Arc;

/// Why a global index could not be built or verified.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IndexError {
    /// Rows on two shards have the same value of a unique key.
    #[error("Duplicate entry '{value}' for key '{key}'")]
    Duplicate {
        /// The value, formatted as a server does.
        value: String,
        /// The name of the unique key.
        key: String,
    },
    /// The key, or one of its values, cannot be indexed; a retry would fail too.
    #[error("{0}")]
    Unindexable(String),
    /// A shard is unavailable, or rows stay locked; a retry may succeed.
    #[error(transparent)]
    Transient(#[from] ReshardError),
}

impl IndexError {
    fn is_lock_conflict(&self) -> bool {
        matches!(self, IndexError::Transient(e) if e.is_lock_conflict())
    }
}

impl From<ShardError> for IndexError {
    fn from(e: ShardError) -> Self {
        ReshardError::from(e).into()
    }
}

impl From<wire::Malformed> for IndexError {
    fn from(e: wire::Malformed) -> Self {
        ReshardError::from(e).into()
    }
}

impl From<router::Refusal> for IndexError {
    fn from(e: router::Refusal) -> Self {
        IndexError::Unindexable(e.to_string())
    }
}

/// Gives every row of `table` its entry in each index that is `Building`; the caller then makes them public.
///
/// `catalog` must contain the index tables, and the epoch barrier for it must have passed. A job must lock
/// the table. Uses its own connections, and may be dropped and called again at any point.
pub async fn backfill(
    meta: Arc<dyn MetaService>,
    shards: Arc<ShardDirectory>,
    catalog: &Catalog,
    table: &Arc<Table>,
) -> Result<(), IndexError> {
    let servers = Servers::without_job(meta, shards);
    let mut build = IndexBuild::new(&servers, catalog, table)?;
    for source in table.sharding().map_or(&[][..], |s| s.shards()) {
        build.fill_from(*source, async |_| Ok(())).await?;
    }
    Ok(())
}
