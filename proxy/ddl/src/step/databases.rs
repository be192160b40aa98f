//! The steps of CREATE, ALTER and DROP DATABASE besides the statement itself.

use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::active_job::ActiveJob;
use catalog::ShardId;
use futures_util::future::{join_all, try_join_all};
use shard::account::ManagementConn;
use shard::{Login, ServerConn};

fn managers(cx: &DdlContext<'_>, job: &ActiveJob) -> Vec<Login> {
    let shards = job.plan.scope.shards.iter();
    shards
        .filter_map(|shard| cx.management_login(*shard))
        .collect()
}

/// Grants the shard accounts of all proxies access to a database. A proxy that starts now sees the job in the
/// catalog, and treats the database as existing.
pub(super) async fn grant(cx: &DdlContext<'_>, job: &ActiveJob, database: &str) -> DdlResult {
    let grant = async |login: Login| {
        ManagementConn::connect(&login)
            .await?
            .grant_all(database)
            .await
    };
    for granted in join_all(managers(cx, job).into_iter().map(grant)).await {
        granted?;
    }
    cx.client.wait_for_grants().await;
    Ok(())
}

/// Revokes the privileges on a dropped database. Failures are only logged: leftover grants are harmless.
pub(super) async fn revoke(cx: &DdlContext<'_>, job: &ActiveJob, database: &str) {
    let revoke = async |login: Login| {
        ManagementConn::connect(&login)
            .await?
            .revoke_all(database)
            .await
    };
    let results = join_all(managers(cx, job).into_iter().map(revoke)).await;
    for error in results.into_iter().filter_map(Result::err) {
        tracing::warn!(%error, database, "cannot revoke privileges on a dropped database");
    }
}

/// Copies the database's default collation from one shard to the others. Without a COLLATE clause each server
/// picks one by its settings and version, so shards could compare the rows of one table differently.
pub(super) async fn copy_collation(
    cx: &DdlContext<'_>,
    job: &ActiveJob,
    source: ShardId,
) -> DdlResult {
    let database = &job.plan.subject().database;
    let read = async |conn: &mut ServerConn| conn.database_collation(database).await;
    let Some(collation) = cx.read_metadata(source, read).await? else {
        return Ok(());
    };
    let others = job
        .plan
        .scope
        .shards
        .iter()
        .filter(|shard| **shard != source);
    let put = async |shard: &ShardId| {
        let mut conn = cx.connect_privileged(*shard).await?;
        conn.put_database_collation(database, &collation).await
    };
    try_join_all(others.map(put)).await?;
    Ok(())
}
