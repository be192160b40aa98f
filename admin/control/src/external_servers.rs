//! External servers: servers of the other flavor (MySQL or MariaDB), accessed only through the management
//! account. Only an inspection waits for one, because an unavailable external server must not affect the
//! cluster.

use crate::connection::PROBE_TIMEOUT;
use crate::{Cluster, ShardConfig, ShardTiming, drift, probe};
use admin_types::report::{Finding, Severity};
use catalog::{Catalog, Shard};
use shard::account::ManagementConn;
use shard::health::start_checks;
use shard::{Login, ServerKind, ShardHandle};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Creates a handle for each external server in the catalog and releases the servers that were removed.
pub(crate) fn sync_handles<'a>(
    cluster: &Cluster,
    catalog: &Catalog,
    account: impl Fn(&str) -> Option<&'a ShardConfig>,
    timing: ShardTiming,
) {
    let known = cluster.shards.external_servers();
    let mut now = HashMap::new();
    for external in catalog.external_servers.values() {
        let is_current = |h: &&ShardHandle| is_at(&h.login, external);
        let handle = match (
            known.get(&external.name).filter(is_current),
            account(&external.name),
        ) {
            (Some(handle), _) => Ok(handle.clone()),
            (None, Some(account)) => {
                monitored_handle(account, external, &cluster.shards.kind, timing)
            }
            (None, None) => {
                Err("no account is configured: add [new_shards] to the configuration".into())
            }
        };
        match handle {
            Ok(handle) => drop(now.insert(external.name.clone(), handle)),
            Err(error) => {
                tracing::warn!(server = external.name, %error, "cannot use the external server")
            }
        }
    }
    for handle in known.values() {
        if !catalog
            .external_servers
            .values()
            .any(|g| is_at(&handle.login, g))
        {
            tokio::task::spawn_local(release(handle.login.clone(), catalog.cluster.clone()));
        }
    }
    cluster.shards.set_external_servers(now);
}

fn is_at(login: &Login, external: &Shard) -> bool {
    (&*login.host, login.port) == external.primary().address()
}

fn monitored_handle(
    account: &ShardConfig,
    external: &Shard,
    kind: &ServerKind,
    timing: ShardTiming,
) -> Result<ShardHandle, String> {
    let mut login = account
        .privileged_login(timing.timeouts)
        .map_err(|e| e.to_string())?;
    let (host, port) = external.primary().address();
    login.shard = external.name.as_str().into();
    login.host = host.into();
    login.port = port;
    let handle = ShardHandle {
        login: login.clone(),
        manager: None,
        health: Arc::default(),
    };
    start_checks(
        &handle.health,
        login,
        kind.for_external_server(),
        timing.health,
    );
    Ok(handle)
}

/// Releases ownership of a server, so that another cluster can use it.
async fn release(login: Login, cluster: String) {
    let released = async {
        ManagementConn::connect(&login)
            .await?
            .release_ownership(&cluster)
            .await
    };
    if let Err(error) = released.await {
        tracing::info!(%error, "cannot release a removed external server; it is still marked as owned by \
            this cluster");
    }
}

/// Inspects the external servers. No finding is critical, because no statement depends on them.
pub(crate) async fn inspect(cluster: &Cluster) -> Vec<Finding> {
    let catalog = cluster.catalog();
    let mut out = Vec::new();
    let handles = cluster.shards.external_servers();
    let mut tables = BTreeMap::new();
    for external in catalog.external_servers.values() {
        let subject = format!("external server {}", external.name);
        let Some(handle) = handles.get(&external.name) else {
            let text = "this proxy has no account for the server";
            let advice = "add [new_shards] to the configuration";
            out.push(Finding::new(Severity::Warning, subject, text, advice));
            continue;
        };
        out.extend(probe::inspect(&subject, &handle.login).await);
        let read = tokio::time::timeout(PROBE_TIMEOUT, drift::read(&handle.login, &catalog));
        if let Ok(Ok(found)) = read.await {
            tables.insert(external.id, found);
        }
    }
    if !tables.is_empty() {
        let stable = drift::stable_tables(&catalog, &cluster.catalog());
        out.extend(drift::compare(&stable, &tables));
    }
    for finding in &mut out {
        finding.severity = finding.severity.min(Severity::Warning);
    }
    out
}
