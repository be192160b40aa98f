//! Looks for rows that violate a foreign key that is not enforced. The check is a bounded sample.

use crate::Cluster;
use crate::connection::{PROBE_TIMEOUT, connect};
use admin_types::report::{Finding, Severity};
use catalog::definition::ForeignKey;
use catalog::{Catalog, Placement, ShardId, Table};
use schema::exact_definition::configure_connection;
use shard::{ServerConn, ShardError};
use std::collections::BTreeMap;
use tokio::time::{Instant, timeout_at};

/// The number of distinct values of a key that are checked on each shard.
const VALUES_MAX: usize = 2_000;
/// The number of orphaned values that a finding shows.
const EXAMPLES_MAX: usize = 3;
/// How long a query waits for a table that is being altered, in seconds.
const LOCK_WAIT_S: u32 = 2;

type Connections = BTreeMap<ShardId, ServerConn>;

/// Returns one finding for each key that is not enforced.
pub(crate) async fn inspect(cluster: &Cluster) -> Vec<Finding> {
    let catalog = cluster.catalog();
    let mut out = Vec::new();
    let deadline = Instant::now() + PROBE_TIMEOUT;
    for (child, key) in catalog.unenforced_keys() {
        let subject = format!("foreign key {} of {}", key.name, child.name);
        let Some(parent) = catalog.tables.get(&key.table) else {
            let text = format!("the parent table {} does not exist", key.table);
            let advice = "create the table, or drop the foreign key";
            out.push(Finding::new(Severity::Warning, subject, text, advice));
            continue;
        };
        let search = async {
            let mut connections = open(cluster, &catalog).await?;
            find_orphans(&mut connections, child, parent, key).await
        };
        out.push(match timeout_at(deadline, search).await {
            Ok(Ok((orphans, is_complete))) => finding(subject, key, &orphans, is_complete),
            Ok(Err(error)) => {
                let text = format!("not checked: {error}");
                let advice = "run the inspection again";
                Finding::new(Severity::Warning, subject, text, advice)
            }
            Err(_) => Finding::new(
                Severity::Warning,
                subject,
                "not checked: the search for orphans ran out of time",
                "look for orphans with a query",
            ),
        });
    }
    out
}

async fn open(cluster: &Cluster, catalog: &Catalog) -> Result<Connections, ShardError> {
    let handles = cluster.shards.all();
    let mut connections = Connections::new();
    for shard in catalog.shards.values() {
        // The inspection reports a shard without an account.
        if let Some(handle) = handles.get(&shard.name) {
            let mut conn = connect(handle.privileged_login()).await?;
            configure_connection(&mut conn, LOCK_WAIT_S).await?;
            connections.insert(shard.id, conn);
        }
    }
    Ok(connections)
}

/// Returns the shards that together have all rows of a table.
fn holders(table: &Table, connections: &Connections) -> Vec<ShardId> {
    match &table.placement {
        Placement::Single(shard) | Placement::View(shard) => vec![*shard],
        Placement::Reference => connections.keys().take(1).copied().collect(),
        Placement::Sharded(sharding) => sharding.shards().to_vec(),
    }
}

/// Returns the values that no parent row has, and whether all values were checked.
async fn find_orphans(
    connections: &mut Connections,
    child: &Table,
    parent: &Table,
    key: &ForeignKey,
) -> Result<(Vec<Vec<String>>, bool), ShardError> {
    let mut orphans = Vec::new();
    let mut is_complete = true;
    let parents = holders(parent, connections);
    if !parents.iter().all(|shard| connections.contains_key(shard)) {
        return Ok((orphans, false));
    }
    for shard in holders(child, connections) {
        let Some(conn) = connections.get_mut(&shard) else {
            is_complete = false;
            continue;
        };
        let mut values = conn.highest_values(child, &key.columns, VALUES_MAX).await?;
        is_complete &= values.len() < VALUES_MAX;
        for (_, conn) in connections
            .iter_mut()
            .filter(|(id, _)| parents.contains(id))
        {
            values = conn
                .missing_values(&parent.name, &key.referred, &values)
                .await?;
        }
        // The children may have been deleted since, before their parent.
        if let Some(conn) = connections.get_mut(&shard) {
            let deleted = conn
                .missing_values(&child.name, &key.columns, &values)
                .await?;
            orphans.extend(values.into_iter().filter(|value| !deleted.contains(value)));
        }
    }
    orphans.sort();
    orphans.dedup();
    Ok((orphans, is_complete))
}

fn finding(
    subject: String,
    key: &ForeignKey,
    orphans: &[Vec<String>],
    is_complete: bool,
) -> Finding {
    let scope = if is_complete {
        String::new()
    } else {
        format!(" (checked at most the {VALUES_MAX} highest values on each shard)")
    };
    if orphans.is_empty() {
        return Finding::ok(subject, format!("not enforced; no orphans{scope}"));
    }
    let examples = orphans.iter().take(EXAMPLES_MAX);
    let examples = Vec::from_iter(examples.map(|value| format!("({})", value.join(", "))));
    let text = format!(
        "not enforced; orphans: no row of {} has {} of the values of ({}), such as {}{scope}",
        key.table,
        orphans.len(),
        key.columns.join(", "),
        examples.join(", "),
    );
    let advice = "delete or correct the rows; the application must maintain this key";
    Finding::new(Severity::Warning, subject, text, advice)
}
