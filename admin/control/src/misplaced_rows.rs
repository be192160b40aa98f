//! Looks for rows on a shard that does not own them, as direct clients write them. Queries miss such rows.
//! The check is a bounded sample.

use crate::Cluster;
use crate::connection::{PROBE_TIMEOUT, connect};
use crate::drift::stable_tables;
use crate::import::{describe_key, key_value};
use admin_types::report::{Finding, Severity};
use catalog::{Catalog, Shard, ShardId, Sharding, Table, TableName};
use futures_util::future::join_all;
use schema::exact_definition::configure_connection;
use shard::ShardError;
use shard::conn::TextRow;
use std::collections::BTreeMap;

/// The number of rows of a table that are checked on each shard.
const ROWS_MAX: usize = 1_000;
/// How long a query waits for a locked table, in seconds.
const LOCK_WAIT_S: u32 = 1;
/// The subject of the findings about no single table.
const SUBJECT: &str = "row placement";

/// What the check of one table on one shard has found.
enum Placed {
    /// The shard owns all rows that were read.
    Correctly,
    /// The shard does not own `count` of the rows that were read.
    Wrongly { count: usize, example_key: String },
    /// The table was not checked, for this reason.
    Unknown(String),
}

/// Returns a finding for each table and shard with misplaced rows, and for each shard with unchecked tables.
pub(crate) async fn inspect(cluster: &Cluster) -> Vec<Finding> {
    let catalog = cluster.catalog();
    let checks = catalog
        .shards
        .values()
        .map(|shard| check_shard(cluster, &catalog, shard));
    let checked = join_all(checks).await;
    let has_tables = checked.iter().any(|tables| !tables.is_empty());
    let now = cluster.catalog();
    let stable = stable_tables(&catalog, &now);
    // An aborted row move leaves the table as it was, but its rows were elsewhere for a moment.
    let may_have_moved = |name: &TableName| {
        !stable.tables.contains_key(name)
            || now.epoch != catalog.epoch && now.reshards.values().any(|job| job.moves(name))
    };
    let mut findings = Vec::new();
    for (shard, tables) in catalog.shards.values().zip(checked) {
        let mut unchecked = Vec::new();
        for (name, placed) in tables {
            match placed {
                Placed::Correctly => {}
                _ if !now.tables.contains_key(&name) => {}
                Placed::Unknown(why) => unchecked.push(format!("{name}: {why}")),
                Placed::Wrongly { .. } if may_have_moved(&name) => {
                    unchecked.push(format!("{name}: a job is changing it"));
                }
                Placed::Wrongly { count, example_key } => findings.push(Finding::new(
                    Severity::Critical,
                    format!("table {name} on {}", shard.name),
                    format!(
                        "the shard does not own at least {count} of its rows, such as the one with the \
                         sharding key ({example_key}); queries miss them"
                    ),
                    "stop the clients that write to the shard directly; then insert the rows through a \
                     proxy, and delete them on the shard",
                )),
            }
        }
        if let Some(first) = unchecked.first() {
            let text = format!(
                "{} tables on {} were not checked, such as {first}",
                unchecked.len(),
                shard.name
            );
            findings.push(Finding::new(
                Severity::Warning,
                SUBJECT,
                text,
                "run the inspection again",
            ));
        }
    }
    if findings.is_empty() && has_tables {
        let text = format!(
            "no misplaced row in a sample of up to {ROWS_MAX} rows per sharded table and shard"
        );
        findings.push(Finding::ok(SUBJECT, text));
    }
    findings
}

/// Checks the sharded tables that exist on a shard, for at most [`PROBE_TIMEOUT`].
async fn check_shard(
    cluster: &Cluster,
    catalog: &Catalog,
    shard: &Shard,
) -> BTreeMap<TableName, Placed> {
    let is_here = |table: &&Table| {
        table.sharding().is_some()
            && !table.is_view()
            && catalog
                .shards_defining(&table.placement)
                .contains(&shard.id)
    };
    let mut tables = Vec::from_iter(
        catalog
            .tables
            .values()
            .map(|table| &**table)
            .filter(is_here),
    );
    let mut placed = BTreeMap::new();
    if tables.is_empty() {
        return placed;
    }
    // Tables that should be empty come first: they are quick to check, and all of their rows are misplaced.
    tables.sort_by_key(|table| {
        table
            .sharding()
            .is_some_and(|s| s.shards().contains(&shard.id))
    });
    let handles = cluster.shards.all();
    let check = async {
        let Some(handle) = handles.get(&shard.name) else {
            return Ok(());
        };
        let mut conn = connect(handle.privileged_login()).await?;
        configure_connection(&mut conn, LOCK_WAIT_S).await?;
        // TIMESTAMP keys are placed by their value in UTC.
        conn.run("SET time_zone = '+00:00'").await?;
        for table in &tables {
            let Some(sharding) = table.sharding() else {
                continue;
            };
            let found = match conn.sample_sharding_keys(table, sharding, ROWS_MAX).await {
                Ok(keys) => judge(&keys, sharding, shard.id),
                Err(ShardError::Server { err, .. }) => Placed::Unknown(err.message),
                Err(error) => return Err(error),
            };
            placed.insert(table.name.clone(), found);
        }
        Ok::<(), ShardError>(())
    };
    let why = match tokio::time::timeout(PROBE_TIMEOUT, check).await {
        Ok(Ok(())) => "this proxy has no account for the shard".to_string(),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the check ran out of time".to_string(),
    };
    for table in tables {
        placed
            .entry(table.name.clone())
            .or_insert_with(|| Placed::Unknown(why.clone()));
    }
    placed
}

/// Compares the sharding keys of a shard's rows with the rule. No shard owns a key that cannot be routed.
fn judge(keys: &[TextRow], sharding: &Sharding, shard: ShardId) -> Placed {
    let is_owned = |row: &TextRow| {
        let values = row.iter().zip(&sharding.key);
        let key = values.map(|(value, column)| key_value(value.as_deref(), &column.kind));
        Result::<Vec<_>, _>::from_iter(key).is_ok_and(|key| sharding.shard(&key) == Ok(shard))
    };
    let mut misplaced = keys.iter().filter(|row| !is_owned(row));
    match misplaced.next() {
        None => Placed::Correctly,
        Some(first) => Placed::Wrongly {
            count: 1 + misplaced.count(),
            example_key: describe_key(first),
        },
    }
}
