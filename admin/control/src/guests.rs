//! Guests: servers of the other kind, which the management account alone talks to. Nothing here waits for
//! one, except an inspection: a guest that is gone must not disturb the cluster.

use crate::probe::{self, PROBE_TIME};
use crate::{Cluster, ShardConfig, drift};
use admin_types::report::{Finding, Severity};
use catalog::{Catalog, Shard};
use shard::account::Manager;
use shard::health::start_checks;
use shard::{HealthTiming, Login, ServerKind, ShardHandle, Timeouts};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Gives each guest of the catalog a handle, and lets go of the servers that are none any more.
pub(crate) fn follow<'a>(
    (cluster, catalog): (&Cluster, &Catalog),
    account: impl Fn(&str) -> Option<&'a ShardConfig>,
    timing: (Timeouts, HealthTiming),
) {
    let (known, mut now) = (cluster.shards.guests(), HashMap::new());
    for guest in catalog.guests.values() {
        let is_it = |h: &&ShardHandle| is_at(&h.login, guest);
        let handle = match (known.get(&guest.name).filter(is_it), account(&guest.name)) {
            (Some(handle), _) => Ok(handle.clone()),
            (None, Some(account)) => watched(account, guest, &cluster.shards.kind, timing),
            (None, None) => Err("no account for it: add [new_shards] to the configuration".into()),
        };
        match handle {
            Ok(handle) => drop(now.insert(guest.name.clone(), handle)),
            Err(error) => tracing::warn!(guest = guest.name, %error, "guest cannot be used"),
        }
    }
    for handle in known.values() {
        if !catalog.guests.values().any(|g| is_at(&handle.login, g)) {
            tokio::task::spawn_local(let_go(handle.login.clone(), catalog.cluster.clone()));
        }
    }
    cluster.shards.set_guests(now);
}

fn is_at(login: &Login, guest: &Shard) -> bool {
    (&*login.host, login.port) == guest.primary().address()
}

fn watched(
    account: &ShardConfig,
    guest: &Shard,
    kind: &ServerKind,
    (timeouts, checks): (Timeouts, HealthTiming),
) -> Result<ShardHandle, String> {
    let mut login = account.strongest(timeouts)?;
    let (host, port) = guest.primary().address();
    (login.shard, login.host, login.port) = (guest.name.as_str().into(), host.into(), port);
    let handle = ShardHandle {
        login: login.clone(),
        manager: None,
        health: Arc::default(),
    };
    start_checks(&handle.health, login, kind.of_guest(), checks);
    Ok(handle)
}

/// Another cluster may have the server from now on.
async fn let_go(login: Login, cluster: String) {
    let left = async {
        Manager::connect(&login)
            .await?
            .leave_to_others(&cluster)
            .await
    };
    if let Err(error) = left.await {
        tracing::info!(%error, "a server that is no guest any more is noted as this cluster's still");
    }
}

/// What an inspection finds of the guests. Nothing of it is critical: no statement needs them.
pub(crate) async fn inspect(cluster: &Cluster) -> Vec<Finding> {
    let (catalog, mut out) = (cluster.catalog(), Vec::new());
    let (handles, mut tables) = (cluster.shards.guests(), BTreeMap::new());
    for guest in catalog.guests.values() {
        let subject = format!("guest {}", guest.name);
        let Some(handle) = handles.get(&guest.name) else {
            let text = "this proxy has no account for it";
            let advice = "add [new_shards] to the configuration";
            out.push(Finding::new(Severity::Warning, subject, text, advice));
            continue;
        };
        out.extend(probe::inspect(&subject, &handle.login).await);
        let read = tokio::time::timeout(PROBE_TIME, drift::read(&handle.login, &catalog));
        if let Ok(Ok(found)) = read.await {
            tables.insert(guest.id, found);
        }
    }
    if !tables.is_empty() {
        let resting = drift::at_rest(&catalog, &cluster.catalog());
        out.extend(drift::compare(&resting, &tables));
    }
    for finding in &mut out {
        finding.severity = finding.severity.min(Severity::Warning);
    }
    out
}
