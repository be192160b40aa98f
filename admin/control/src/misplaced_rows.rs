//! Looks for rows on a shard that does not own them, as direct clients write them. Queries by sharding key
//! miss such rows. The check is a bounded sample.

use crate::Cluster;
use crate::connection::{PROBE_TIMEOUT, connect};
use crate::drift::stable_tables;
use crate::import::{describe_key, key_value};
use admin_types::report::{Finding, Severity};
use catalog::{Catalog, KeyType, KeyUsage, KeyValue, Shard, ShardId, Sharding, Table, TableName};
use futures_util::future::join_all;
use schema::collation_weights::{WEIGHT_BATCH_MAX, canonical};
use schema::exact_definition::configure_connection;
use shard::{ServerConn, ShardError};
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
                         sharding key ({example_key}); queries by that key miss it"
                    ),
                    "stop the clients that write to the shard directly; then save the rows, delete them on \
                     the shard, and insert them through a proxy",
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
            let found = match check_table(&mut conn, table, sharding, shard.id).await {
                Ok(found) => found,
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

/// Compares the sharding keys of a sample of a shard's rows with the rule.
async fn check_table(
    conn: &mut ServerConn,
    table: &Table,
    sharding: &Sharding,
    shard: ShardId,
) -> Result<Placed, ShardError> {
    let rows = conn.sample_sharding_keys(table, sharding, ROWS_MAX).await?;
    let mut keys: Vec<Option<Vec<KeyValue>>> = vec![Some(Vec::new()); rows.len()];
    for (part, column) in sharding.key.iter().enumerate() {
        let stored = Vec::from_iter(
            rows.iter()
                .map(|row| row.get(part).and_then(Option::as_deref)),
        );
        for (key, value) in keys
            .iter_mut()
            .zip(key_values(conn, &column.kind, &stored).await?)
        {
            match (key.as_mut(), value) {
                (Some(key), Some(value)) => key.push(value),
                _ => *key = None,
            }
        }
    }
    let is_misplaced = |key: &Option<Vec<KeyValue>>| match key {
        Some(key) => sharding.shard(key) != Ok(shard),
        None => !sharding.shards().contains(&shard),
    };
    let mut misplaced = rows.iter().zip(&keys).filter(|(_, key)| is_misplaced(key));
    Ok(match misplaced.next() {
        Some((first, _)) => Placed::Wrongly {
            count: 1 + misplaced.count(),
            example_key: describe_key(first),
        },
        None if keys.contains(&None) => {
            Placed::Unknown("a row's sharding key cannot be evaluated".to_string())
        }
        None => Placed::Correctly,
    })
}

/// Converts the stored values of one key column; `None` for a value that cannot be routed. The server
/// supplies the collation weights of non-ASCII strings.
async fn key_values(
    conn: &mut ServerConn,
    kind: &KeyType,
    stored: &[Option<&[u8]>],
) -> Result<Vec<Option<KeyValue>>, ShardError> {
    let mut values = Vec::from_iter(stored.iter().map(|value| key_value(*value, kind).ok()));
    if let KeyType::Text {
        rule, collation, ..
    } = kind
        && rule.fold_ascii
    {
        let missing = Vec::from_iter((0..values.len()).filter(|at| values[*at].is_none()));
        for batch in missing.chunks(WEIGHT_BATCH_MAX) {
            let texts = Vec::from_iter(
                batch
                    .iter()
                    .map(|at| Box::<[u8]>::from(stored[*at].unwrap_or_default())),
            );
            for (at, form) in batch.iter().zip(canonical(conn, collation, &texts).await?) {
                let text = stored[*at].unwrap_or_default();
                values[*at] = form
                    .ok()
                    .and_then(|form| kind.from_weights(text, &form, KeyUsage::Store).ok());
            }
        }
    }
    Ok(values)
}
