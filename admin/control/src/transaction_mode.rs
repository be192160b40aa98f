//! Reports the cluster's transaction mode, and what the first replica changes about it.

use crate::Cluster;
use crate::connection::{PROBE_TIMEOUT, connect};
use crate::host_checks::replica_count;
use admin_types::report::{Finding, Severity};
use catalog::Catalog;
use futures_util::future::join_all;
use txn::TransactionMode;
use txn::undo::policy::restriction;

/// Maximum number of tables that the notes name.
const TABLES_MAX: usize = 20;

const XA_REFUSED: &str = "transaction_mode is xa, which is not crash-safe on MariaDB with replicas: \
    proxies without transactions.xa_with_replicas refuse distributed transactions";
const USE_AUTO: &str = "run shardctl settings set transaction_mode auto";

/// Returns what changes for transactions when `catalog` gets a replica; nothing if it already has one.
pub(crate) fn changes_with_replica(cluster: &Cluster, catalog: &Catalog) -> Vec<String> {
    if catalog.has_replicas() || !cluster.flavor().mariadb {
        return Vec::new();
    }
    match TransactionMode::setting(catalog) {
        TransactionMode::Auto => {}
        TransactionMode::Xa => return vec![format!("{XA_REFUSED}; {USE_AUTO}")],
        _ => return Vec::new(),
    }
    let change = "the transaction mode changes from xa to compensating, because XA is not crash-safe on \
        MariaDB with replicas: tables get undo triggers, and a session can read changes that are later \
        undone";
    let mut notes = vec![change.to_string()];
    let mut restricted = catalog.tables.values().filter_map(|table| {
        let why = restriction(catalog, table)?;
        Some(format!(
            "a distributed transaction can make some or all changes to {} only on its first shard: {why}",
            table.name
        ))
    });
    notes.extend(restricted.by_ref().take(TABLES_MAX));
    let more = restricted.count();
    if more > 0 {
        notes.push(format!("{more} more tables have such restrictions"));
    }
    notes
}

/// Reports the effective mode, and MariaDB replicas that XA could stop.
pub(crate) async fn inspect(cluster: &Cluster) -> Vec<Finding> {
    let (catalog, flavor, subject) = (cluster.catalog(), cluster.flavor(), "transactions");
    let mode = TransactionMode::Auto.effective(&catalog, flavor);
    let (name, setting) = (mode.name(), TransactionMode::setting(&catalog).name());
    let text = format!("the transaction mode is {name} (transaction_mode = {setting})");
    let mut out = vec![Finding::ok(subject, text)];
    if mode != TransactionMode::Xa || !flavor.mariadb {
        return out;
    }
    if catalog.has_replicas() {
        out.push(Finding::new(
            Severity::Warning,
            subject,
            XA_REFUSED,
            USE_AUTO,
        ));
        return out;
    }
    let shards = cluster.shards.all();
    let native = shards
        .iter()
        .filter(|(_, handle)| handle.login.engine().has_binlog());
    let warnings = native.map(async |(name, handle)| {
        let count = async { replica_count(&mut connect(handle.privileged_login()).await?).await };
        // A server that does not respond has its own finding.
        let count = tokio::time::timeout(PROBE_TIMEOUT, count).await.ok()?.ok()??;
        let text = format!(
            "shard {name} has a replica that is not in the catalog, and XA can stop it after a crash of the \
             primary (MDEV-32020)"
        );
        let advice = "register it with shardctl instance add, or run shardctl settings set transaction_mode \
            compensating";
        (count > 0).then(|| Finding::new(Severity::Warning, subject, text, advice))
    });
    out.extend(join_all(warnings).await.into_iter().flatten());
    out
}
