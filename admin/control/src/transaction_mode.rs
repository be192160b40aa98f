//! Reports the cluster's transaction mode, the tables that it restricts, and what the first replica changes.

use crate::Cluster;
use crate::connection::{PROBE_TIMEOUT, connect};
use crate::host_checks::replica_count;
use admin_types::report::{Finding, Severity};
use catalog::{Capability, Catalog, ShardId, Table, TableName};
use futures_util::future::join_all;
use shard::{Login, ShardError};
use std::collections::BTreeMap;
use txn::TransactionMode;
use txn::restricted_tables::{announcement, is_candidate, logging_shard, temporal_candidates};
use txn::undo::{driver, policy, setup};

/// Maximum number of tables that the notes name.
const TABLES_MAX: usize = 20;

const XA_REFUSED: &str = "transaction_mode is xa, which is not crash-safe on MariaDB with replicas: \
    proxies without transactions.xa_with_replicas refuse distributed transactions";
const USE_AUTO: &str = "run shardctl settings set transaction_mode auto";

/// Returns what changes for transactions when `catalog` gets a replica; nothing if it already has one.
pub(crate) async fn changes_with_replica(cluster: &Cluster, catalog: &Catalog) -> Vec<String> {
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
    let findings = restricted_tables(cluster, catalog).await;
    let mut restricted = findings.into_iter().map(|finding| finding.text);
    notes.extend(restricted.by_ref().take(TABLES_MAX));
    let more = restricted.count();
    if more > 0 {
        notes.push(format!("{more} more tables have such restrictions"));
    }
    notes
}

/// Returns a warning for each of `tables` that the transaction mode restricts in `later`, the catalog after
/// they have moved. Reasons that only a shard can find are left to the inspection.
pub(crate) fn restrictions_after_move(
    cluster: &Cluster,
    later: &Catalog,
    tables: &[&TableName],
) -> Vec<String> {
    let mode = TransactionMode::Auto.effective(later, cluster.flavor());
    if mode != TransactionMode::Compensating || later.shards.len() < 2 {
        return Vec::new();
    }
    let warning = |name: &TableName| {
        let table = later.tables.get(name)?;
        logging_shard(later, table)?;
        let text = announcement(name, &policy::restriction(later, table)?);
        Some(format!("warning: in mode compensating, {text}"))
    };
    tables.iter().copied().filter_map(warning).collect()
}

/// Returns a finding for each shard that cannot be checked, and then one for each table that mode
/// `compensating` restricts.
async fn restricted_tables(cluster: &Cluster, catalog: &Catalog) -> Vec<Finding> {
    let mut reasons = BTreeMap::new();
    let mut by_shard: BTreeMap<ShardId, Vec<&Table>> = BTreeMap::new();
    for table in catalog.tables.values() {
        let Some(shard) = logging_shard(catalog, table) else {
            continue;
        };
        by_shard.entry(shard).or_default().push(table);
        if let Some(why) = policy::restriction(catalog, table) {
            reasons.insert(table.name.clone(), why);
        }
    }
    let handles = cluster.shards.all();
    let checks = by_shard.iter().map(async |(shard, tables)| {
        let handle = handles.get(catalog.shard_name(*shard))?;
        let check = restrictions_on(handle.privileged_login(), tables);
        tokio::time::timeout(PROBE_TIMEOUT, check).await.ok()?.ok()
    });
    let mut out = Vec::new();
    for (shard, found) in by_shard.keys().zip(join_all(checks).await) {
        if let Some(found) = found {
            reasons.extend(found);
            continue;
        }
        let name = catalog.shard_name(*shard);
        let text = format!("cannot check shard {name} for tables that mode compensating restricts");
        let advice = "run the inspection again";
        out.push(Finding::new(
            Severity::Unknown,
            "transactions",
            text,
            advice,
        ));
    }
    out.extend(reasons.iter().map(|(table, why)| {
        let text = announcement(table, why);
        let advice = "alter the table, or write it first and on one shard in each transaction";
        Finding::new(Severity::Warning, format!("table {table}"), text, advice)
    }));
    out
}

/// Asks a shard for the restrictions of `tables` that the catalog does not show.
async fn restrictions_on(
    login: &Login,
    tables: &[&Table],
) -> Result<BTreeMap<TableName, String>, ShardError> {
    let mut conn = driver::connect(login).await?;
    let temporal = temporal_candidates(&mut conn).await?;
    let mut reasons = BTreeMap::new();
    for table in tables {
        if (is_candidate(table) || temporal.contains(&table.name))
            && let Some(why) = setup::restriction(&mut conn, &table.name).await?
        {
            reasons.insert(table.name.clone(), why);
        }
    }
    Ok(reasons)
}

/// Reports the effective mode, the tables that it restricts, and MariaDB replicas that XA could stop.
pub(crate) async fn inspect(cluster: &Cluster) -> Vec<Finding> {
    let catalog = cluster.catalog();
    let flavor = cluster.flavor();
    let subject = "transactions";
    let mode = TransactionMode::Auto.effective(&catalog, flavor);
    let name = mode.name();
    let setting = TransactionMode::setting(&catalog).name();
    let text = format!("the transaction mode is {name} (transaction_mode = {setting})");
    let mut out = vec![Finding::ok(subject, text)];
    if mode == TransactionMode::Compensating && catalog.shards.len() > 1 {
        out.extend(restricted_tables(cluster, &catalog).await);
    }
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
        .filter(|(_, handle)| handle.login.has(Capability::Binlog));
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
