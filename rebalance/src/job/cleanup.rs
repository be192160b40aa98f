//! Removes what a finished or cancelled job has left on the shards.

use crate::ReshardError;
use crate::backfill::checkpoint::Checkpoint;
use crate::catch_up::change_log;
use crate::cutover::external_rename;
use crate::model::copy_plan::CopyPlan;
use crate::model::table_names::Layout;
use crate::server::connections::{Role, Servers};
use crate::server::external_claim;
use crate::stored_objects::installation;
use catalog::{Catalog, Reshard, ShardId};

/// Drops the job's shadow tables and checkpoints.
pub(crate) async fn clean_up(
    servers: &Servers,
    catalog: &Catalog,
    reshard: &Reshard,
) -> Result<(), ReshardError> {
    // A job that could never start must be cleaned up too.
    let shards = match CopyPlan::of(catalog, servers.job, reshard) {
        Ok(plan) => plan.affected_shards(),
        Err(_) => [catalog.shard_ids(), reshard.spec.joins.clone()].concat(),
    };
    for shard in shards {
        match clean_up_on(servers, catalog, reshard, shard).await {
            // A shard whose joining was cancelled may be gone, and so may an external server.
            Err(e)
                if catalog.joining.contains_key(&shard)
                    || is_unreachable_external(servers, shard, &e) =>
            {
                tracing::warn!(shard = servers.name(shard), error = %e, "shadow tables are left on a shard");
            }
            done => done?,
        }
    }
    installation::finish_shards(servers, catalog, reshard).await
}

fn is_unreachable_external(servers: &Servers, shard: ShardId, error: &ReshardError) -> bool {
    servers.is_external(shard) && !error.is_refusal()
}

async fn clean_up_on(
    servers: &Servers,
    catalog: &Catalog,
    reshard: &Reshard,
    shard: ShardId,
) -> Result<(), ReshardError> {
    let job = servers.job;
    let mut conn = servers.open(shard, Role::Prepare).await?;
    if conn.is_external && !external_claim::is_held(servers, &mut conn).await? {
        return Ok(());
    }
    // Rename pending tables first, so that a serving table is not dropped.
    external_rename::rename_on(servers, catalog, reshard, shard, &mut conn).await?;
    for moved in &reshard.spec.tables {
        let Some(id) = catalog.tables.get(&moved.name).map(|table| table.id) else {
            continue;
        };
        change_log::stop(&mut conn, job, id).await?;
        for copy in [Layout::Old, Layout::New] {
            let name = copy.name(job, id, moved);
            conn.run(&format!("DROP TABLE IF EXISTS {}", name.quoted()))
                .await?;
            if moved.has_own_databases {
                let database = sql::ident::quote_name(&name.database);
                conn.run(&format!("DROP DATABASE IF EXISTS {database}"))
                    .await?;
            }
        }
    }
    if conn.is_external {
        // The next step opens a connection with this role.
        drop(conn);
        installation::finish_external(servers, catalog, reshard).await?;
        let mut conn = servers.open(shard, Role::Prepare).await?;
        return external_claim::release(servers, &mut conn).await;
    }
    for serving in [Layout::Old, Layout::New] {
        Checkpoint { job, serving }.clear(&mut conn).await?;
    }
    Ok(())
}
