//! External servers: the sources and targets of migrations, accessed only through the management account.
//! Only an inspection waits for one, because an unavailable external server must not affect the cluster.

use crate::connection::{PROBE_TIMEOUT, connect};
use crate::{Cluster, ConfiguredAccounts, ShardConfig, ShardTiming, drift, probe};
use admin_types::report::{Finding, Severity};
use catalog::{Catalog, Shard};
use rebalance::MOVE_DATABASE;
use shard::health::start_checks;
use shard::{Login, ServerKind, ShardError, ShardHandle};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Creates a handle for each external server in the catalog.
pub(crate) fn sync_handles(
    cluster: &Cluster,
    catalog: &Catalog,
    accounts: &ConfiguredAccounts,
    timing: ShardTiming,
) {
    let known = cluster.shards.external_servers();
    let mut now = HashMap::new();
    for external in catalog.external_servers.values() {
        let is_current = |h: &&ShardHandle| is_at(&h.login, external);
        let handle = match (
            known.get(&external.name).filter(is_current),
            accounts.of_external_server(&external.name),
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
        out.extend(probe::inspect_external(cluster, &subject, &handle.login).await);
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

/// Drops the database of shadow tables from a removed server, if it is empty. Returns a note if it may
/// remain.
pub(crate) async fn drop_shadow_database(login: &Login) -> Option<String> {
    let is_gone = async {
        let mut conn = connect(login).await?;
        if conn.database_collation(MOVE_DATABASE).await?.is_none() {
            return Ok::<_, ShardError>(true);
        }
        let is_empty = conn
            .rows_of(&format!("SHOW TABLES FROM {MOVE_DATABASE}"))
            .await?
            .is_empty();
        if is_empty {
            conn.run(&format!("DROP DATABASE {MOVE_DATABASE}")).await?;
        }
        Ok(is_empty)
    };
    let why = match tokio::time::timeout(PROBE_TIMEOUT, is_gone).await {
        Ok(Ok(true)) => return None,
        Ok(Ok(false)) => "it has the tables of another job".to_string(),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the server does not respond".to_string(),
    };
    Some(format!(
        "the database {MOVE_DATABASE} was not dropped on {}: {why}",
        login.shard
    ))
}
