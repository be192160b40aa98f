//! Follows a failover that Patroni or a cloud provider has done, if no commit can have been lost in it.

use super::{Logins, inspect_hosts, writable_host};
use crate::{Cluster, server_ownership};
use catalog::{Catalog, Command, PostgresServers, Shard};
use shard::HealthStatus;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Starts the task. Every proxy runs it; the catalog's epoch lets only one of them record a change.
pub fn start(cluster: Arc<Cluster>) {
    if cluster.postgres.is_some() {
        supervisor::spawn_local("postgres_primaries", async move || watch(&cluster).await);
    }
}

async fn watch(cluster: &Cluster) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let catalog = cluster.catalog();
        for shard in catalog.shards.values() {
            let Some(servers) = shard
                .postgres
                .as_ref()
                .filter(|servers| servers.hosts.len() > 1)
            else {
                continue;
            };
            if let Some(command) = observe(cluster, &catalog, shard, servers).await
                && cluster
                    .meta
                    .propose(command, Some(catalog.epoch))
                    .await
                    .is_ok()
            {
                tracing::info!(
                    shard = shard.name,
                    "recorded the new state of the PostgreSQL servers"
                );
            }
        }
        supervisor::succeeded();
    }
}

/// Returns the command that brings the catalog up to date with the servers, if it is not.
async fn observe(
    cluster: &Cluster,
    catalog: &Catalog,
    shard: &Shard,
    servers: &PostgresServers,
) -> Option<Command> {
    let handle = cluster
        .shards
        .shard_or_external(&shard.name)
        .filter(|handle| handle.is_current(shard))?;
    let current = (shard.primary().host.clone(), shard.primary().port);
    let (primary, is_synchronous) = if handle.health.status() == HealthStatus::Up {
        let is_synchronous = handle.health.detail().engine?.is_synchronous;
        (is_synchronous != servers.is_synchronous).then_some((current, is_synchronous))?
    } else if servers.is_synchronous {
        let (primary, found) = writable_host(
            &servers.hosts,
            inspect_hosts(cluster, &shard.name, servers).await,
        )
        .ok()?;
        let (host, port) = &primary;
        let login = Logins::of(cluster)
            .for_check(&shard.name, host, *port, &servers.database)
            .ok()?;
        let is_other_data = server_ownership::inspect_identity("", &login, catalog, shard.id)
            .await
            .ok()?
            .is_some();
        (primary != current && !is_other_data).then_some((primary, found.is_synchronous))?
    } else {
        return None;
    };
    let servers = PostgresServers {
        is_synchronous,
        ..servers.clone()
    };
    Some(Command::PutPostgresShard(catalog::PostgresShard {
        name: shard.name.clone(),
        primary,
        servers,
    }))
}
