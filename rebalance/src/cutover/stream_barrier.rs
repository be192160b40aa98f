//! Marks a cutover or rollback in the change stream. Consumers see no rows move, but a row's changes on its
//! old shard must precede those on its new one. A reverted attempt needs no barrier.

use crate::ReshardError;
use crate::context::JobContext;
use crate::server::connections::{Role, ShardConns, restore_settings};
use catalog::stream::{StreamBarrier, StreamLayout, StreamStatement};
use catalog::{Catalog, Reshard, ReshardStep, TableName};
use meta_client::MetaError;
use schema::exact_definition::definition;
use shard::ServerConn;
use std::collections::BTreeMap;
use stream::barrier::{BarrierWriter, StreamBarrierError, unchecked_statement};
use tokio::time::{Instant, timeout_at};

impl From<StreamBarrierError> for ReshardError {
    fn from(error: StreamBarrierError) -> Self {
        ReshardError::new(error.to_string())
    }
}

/// Builds the statement that gives the stream's consumers an existing table, without its rows.
pub async fn streamed_creation(
    conn: &mut ServerConn,
    name: &TableName,
) -> Result<StreamStatement, ReshardError> {
    restore_settings(conn).await?;
    let create = definition(conn, name).await?;
    let create = create.replacen("CREATE TABLE", "CREATE TABLE IF NOT EXISTS", 1);
    Ok(unchecked_statement(&name.database, create))
}

/// Fails if a barrier could not be written now, so that no statements are buffered in vain.
pub(super) async fn check_shards(cx: &JobContext) -> Result<(), ReshardError> {
    let catalog = cx.servers.catalog();
    if catalog.is_streaming() {
        BarrierWriter::connect(&cx.servers.shards, &catalog).await?;
    }
    Ok(())
}

/// Writes the barrier of a cutover that is complete on the shards. Returns `None` if the stream is off.
pub(super) async fn write(
    cx: &JobContext,
    step: &ReshardStep,
    until: Instant,
) -> Result<Option<StreamBarrier>, ReshardError> {
    let Some((catalog, job)) = cx.current().filter(|(catalog, _)| catalog.is_streaming()) else {
        return Ok(None);
    };
    let mut after = Catalog::clone(&catalog);
    after.stream = None;
    let after = after
        .apply(&cx.command(step.clone()))
        .map_err(MetaError::from)?;
    let statements = statements(cx, &job, &catalog, &after).await?;
    let mut start_gtids = BTreeMap::new();
    for shard in &job.spec.joins {
        let gtids = cx.servers.connect(*shard).await?.logged_gtids().await?;
        if gtids.is_empty() {
            let name = catalog.shard_name(*shard);
            let why = format!("the change stream needs a binlog with GTIDs on {name}");
            return Err(ReshardError::new(why));
        }
        start_gtids.insert(*shard, gtids);
    }
    let mut writer = BarrierWriter::connect(&cx.servers.shards, &catalog).await?;
    writer.arrive().await?;
    if !job.spec.leaves.is_empty() {
        // Once the shard is removed, nobody can read its binlog.
        let end = timeout_at(until, stream::catch_up::end(&cx.servers.shards, &catalog)).await;
        let end = end.unwrap_or_else(|_| Err("it has not caught up in time".into()));
        end.map_err(|why| ReshardError::new(format!("cannot wait for the change stream: {why}")))?;
    }
    let mut barrier = writer.leave(statements).await?;
    barrier.start_gtids = start_gtids;
    Ok(Some(barrier))
}

/// Returns what the cutover changes in the cluster's schema.
async fn statements(
    cx: &JobContext,
    job: &Reshard,
    before: &Catalog,
    after: &Catalog,
) -> Result<Vec<StreamStatement>, ReshardError> {
    if let Some((_, conversion)) = job.spec.conversion() {
        return Ok(conversion.streamed.clone());
    }
    let old = StreamLayout::of(before).tables;
    let new = StreamLayout::of(after).tables;
    let mut conns = ShardConns::new(cx.servers.clone(), Role::Prepare);
    let mut statements = Vec::new();
    for name in old.keys().filter(|name| !new.contains_key(name)) {
        let text = format!("DROP TABLE IF EXISTS {}", name.quoted());
        statements.push(unchecked_statement(&name.database, text));
    }
    for name in new.keys().filter(|name| !old.contains_key(name)) {
        if let Some(shard) = after.tables.get(name).and_then(|t| t.defining_shard(after)) {
            statements.push(streamed_creation(conns.on(shard).await?, name).await?);
        }
    }
    Ok(statements)
}
