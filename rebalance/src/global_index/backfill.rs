//! The backfill that a schema change runs itself, without an index job.

use super::build::IndexBuild;
use super::error::IndexError;
use crate::server::connections::Servers;
use crate::server::fencing::fence_deregistered_proxies;
use catalog::{Catalog, Table};
use meta_client::MetaService;
use shard::ShardDirectory;
use std::sync::Arc;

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
    let sources = table.sharding().map_or(&[][..], |s| s.shards());
    fence_deregistered_proxies(meta.clone(), shards.clone(), sources).await?;
    let servers = Servers::without_job(meta, shards);
    let mut build = IndexBuild::new(&servers, catalog, table)?;
    for source in sources {
        build.fill_from(*source, async |_| Ok(())).await?;
    }
    Ok(())
}
