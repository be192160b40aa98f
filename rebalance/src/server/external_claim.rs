//! A job's claim on an external server, which is its first write there. Without the claim, a job only reads.
//!
//! The names of shadow tables contain the job's id, which a job of another cluster may have too. So the claim
//! is an empty table that is named after the job, and whose comment identifies the cluster.

use crate::ReshardError;
use crate::model::table_names::MOVE_DATABASE;
use crate::server::connections::Servers;
use catalog::TableName;
use schema::read::table_comment;
use shard::ServerConn;

fn marker(servers: &Servers) -> TableName {
    TableName::new(MOVE_DATABASE, format!("owner_{}", servers.job.0))
}

/// True if the job has claimed the server.
pub(crate) async fn is_held(
    servers: &Servers,
    conn: &mut ServerConn,
) -> Result<bool, ReshardError> {
    Ok(table_comment(conn, &marker(servers)).await? == servers.cluster_tag().to_string())
}

/// Creates the shadow database and claims the job's names in it; idempotent.
pub(crate) async fn acquire(servers: &Servers, conn: &mut ServerConn) -> Result<(), ReshardError> {
    conn.run(&format!("CREATE DATABASE IF NOT EXISTS {MOVE_DATABASE}"))
        .await?;
    let table = marker(servers).quoted();
    let tag = servers.cluster_tag();
    let create = format!("CREATE TABLE IF NOT EXISTS {table} (n INT PRIMARY KEY) COMMENT '{tag}'");
    conn.run(&create).await?;
    if is_held(servers, conn).await? {
        return Ok(());
    }
    Err(ReshardError::new(format!(
        "another cluster's job {} has tables in {MOVE_DATABASE} on {}: finish that job, or cancel this one \
         and start it again",
        servers.job.0, conn.shard
    )))
}

/// Ends the claim, after the job's other tables are dropped.
pub(crate) async fn release(servers: &Servers, conn: &mut ServerConn) -> Result<(), ReshardError> {
    conn.run(&format!(
        "DROP TABLE IF EXISTS {}",
        marker(servers).quoted()
    ))
    .await?;
    Ok(())
}
