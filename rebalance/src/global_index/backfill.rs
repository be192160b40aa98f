//! The backfill that a schema change runs itself, without an index job.

use super::build::IndexBuild;
use super::error::IndexError;
use crate::server::connections::Servers;
use crate::server::fencing::fence_deregistered_proxies;
use catalog::{Catalog, JobId, Table};
use meta_client::MetaService;
use shard::ShardDirectory;
use std::sync::Arc;

/// Gives every row of `table` its entry in each index that is `Building`; the caller then makes them public.
///
/// `catalog` must contain the index tables, and the epoch barrier for it must have passed. `job` must lock
/// the table. Uses its own connections, and may be dropped at any point; the next call resumes.
pub async fn backfill(
    meta: Arc<dyn MetaService>,
    shards: Arc<ShardDirectory>,
    catalog: &Arc<Catalog>,
    table: &Arc<Table>,
    job: JobId,
) -> Result<(), IndexError> {
    let catalog = catalog.clone();
    let table = table.clone();
    bulk::thread::run(async move || {
        let sources = table.sharding().map_or(&[][..], |s| s.shards());
        fence_deregistered_proxies(meta.clone(), shards.clone(), sources).await?;
        let servers = Servers::without_job(meta, shards);
        IndexBuild::new(&servers, &catalog, &table, job)?
            .fill_from(sources)
            .await
    })
    .await
}
