//! Schema drift detection: finds tables whose definition on a shard differs from the catalog or from the
//! other shards.

pub(crate) mod whole_definitions;

use crate::Cluster;
use crate::connection::connect;
use crate::shard_tables::{ShardTables, holders};
use admin_types::report::{Finding, Severity};
use catalog::definition::Column;
use catalog::{
    Capability, Catalog, Placement, SameName, ShardId, Table, TableDefinition, TableName,
};
use peers::SharedPoll;
use peers::call::PollTask;
use schema::difference;
use shard::{Login, ShardError};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The longest pause of the periodic check after a database.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Advice for a table that is missing on a shard.
const ABSENT: &str = "create the table on that shard with the same definition as elsewhere, or run DROP \
    TABLE through the proxy";
/// Advice for a table that differs from the catalog.
const CHANGED: &str = "the table was altered directly on the shards: revert the change, or accept it with \
    shardctl table refresh";
/// Advice for a table that differs between shards.
const UNEQUAL: &str =
    "run ALTER TABLE directly on the primary of the shard that differs, not through a proxy";

/// Reads a server's table definitions for all databases in the catalog.
pub(crate) async fn read(login: &Login, catalog: &Catalog) -> Result<ShardTables, ShardError> {
    read_paced(login, catalog, Duration::ZERO).await
}

/// Pauses after each database for as long as it took to read, up to `pause_max`.
async fn read_paced(
    login: &Login,
    catalog: &Catalog,
    pause_max: Duration,
) -> Result<ShardTables, ShardError> {
    let mut conn = connect(login).await?;
    let mut out = ShardTables::new();
    for name in catalog.databases.keys() {
        let began = Instant::now();
        let tables = schema::read::database(&mut conn, name).await?;
        out.insert(name.clone(), tables);
        tokio::time::sleep(began.elapsed().min(pause_max)).await;
    }
    Ok(out)
}

/// Runs the drift check on one proxy. Logs new differences and publishes their number as a metric.
pub(crate) async fn watch(cluster: &Cluster, every: Duration) {
    let mut known = Vec::<Finding>::new();
    let mut suspected = Vec::new();
    let mut poll = cluster
        .proxies
        .0
        .shared_poll(PollTask::SchemaDrift, every)
        .skipping_first();
    loop {
        tokio::time::sleep(every).await;
        if poll.can_skip(SharedPoll::ANY_EPOCH).await {
            known.clear();
            suspected.clear();
            cluster.schema_drift.store(0, Ordering::Relaxed);
            supervisor::succeeded();
            continue;
        }
        let catalog = cluster.catalog();
        let handles = cluster.shards.all();
        let mut shards = BTreeMap::new();
        // Nothing waits for this check, so it loads only one shard at a time.
        for s in catalog.shards.values() {
            if let Some(handle) = handles.get(&s.name)
                && let Ok(tables) = read_paced(handle.privileged_login(), &catalog, PAUSE_MAX).await
            {
                shards.insert(s.id, tables);
                // Progress counts, or a long check would look stalled and start all other proxies.
                poll.record(SharedPoll::ANY_EPOCH, true);
            }
        }
        let now = cluster.catalog();
        let mut found = compare(&stable_tables(&catalog, &now), &shards);
        let before = std::mem::replace(&mut suspected, found.clone());
        if now.epoch != catalog.epoch {
            // A schema change may have started and been reverted in the meantime.
            found.retain(|f| before.contains(f));
        }
        for f in found.iter().filter(|f| !known.contains(f)) {
            tracing::warn!(table = f.subject, drift = f.text, "{}", f.advice);
        }
        cluster
            .schema_drift
            .store(found.len() as u64, Ordering::Relaxed);
        known = found;
        supervisor::succeeded();
    }
}

/// Returns `catalog` reduced to the tables that are unchanged in `now` and not involved in a DDL job or
/// cutover. Other tables can briefly differ between shards.
pub(crate) fn stable_tables(catalog: &Catalog, now: &Catalog) -> Catalog {
    let is_busy = |c: &Catalog, name: &TableName| {
        let mut switching = c.reshards.values().filter(|r| r.phase.is_buffering());
        c.jobs.values().any(|job| job.works_on(name)) || switching.any(|r| r.moves(name))
    };
    let mut stable = catalog.clone();
    Arc::make_mut(&mut stable.tables).retain(|name, table| {
        now.tables.get(name) == Some(table) && !is_busy(catalog, name) && !is_busy(now, name)
    });
    stable
}

/// Returns the differences, table by table. Shards that did not respond are skipped.
pub(crate) fn compare(catalog: &Catalog, shards: &BTreeMap<ShardId, ShardTables>) -> Vec<Finding> {
    let mut out = Vec::new();
    for table in catalog.tables.values() {
        let mut found: Vec<(ShardId, &TableDefinition)> = Vec::new();
        for id in catalog.with_dialect_shard(&holders(catalog, &table.placement)) {
            let Some(shard) = shards
                .get(&id)
                .filter(|_| !table.is_view() || catalog.shard_has(id, Capability::StoredObjects))
            else {
                continue;
            };
            let actual = shard.get(&table.name.database);
            match actual.and_then(|d| d.get(&table.name.table)) {
                Some(info) => found.push((id, &info.definition)),
                // A server lists no columns for an invalid view.
                None if table.is_view() => out.push(Finding::new(
                    Severity::Warning,
                    format!("view {} on {}", table.name, catalog.shard_name(id)),
                    "the view is missing, or refers to a table or column that does not exist"
                        .to_string(),
                    "run CREATE OR REPLACE VIEW or DROP VIEW through the proxy",
                )),
                None => out.push(critical(
                    catalog,
                    table,
                    id,
                    "the table is missing".into(),
                    ABSENT,
                )),
            }
        }
        out.extend(differences(catalog, table, &found));
    }
    out
}

/// Adds the findings about whole definitions, except for tables that differ from the catalog: there the
/// majority of the shards may be wrong.
pub(crate) fn add_whole_definitions(known: &mut Vec<Finding>, mut whole: Vec<Finding>) {
    let table_of = |finding: &Finding| Some(finding.subject.rsplit_once(" on ")?.0.to_string());
    let tables = BTreeSet::from_iter(known.iter().filter_map(table_of));
    whole.retain(|finding| table_of(finding).is_none_or(|table| !tables.contains(&table)));
    known.extend(whole);
}

fn critical(catalog: &Catalog, table: &Table, id: ShardId, text: String, advice: &str) -> Finding {
    let subject = format!("table {} on {}", table.name, catalog.shard_name(id));
    Finding::new(Severity::Critical, subject, text, advice)
}

/// Compares one table's definitions with the catalog and, if that shows no difference, with each other. A
/// definition that all shards agree on can be accepted into the catalog.
fn differences(
    catalog: &Catalog,
    table: &Table,
    found: &[(ShardId, &TableDefinition)],
) -> Vec<Finding> {
    let Some(((first, definition), others)) = found.split_first() else {
        return Vec::new();
    };
    let first = catalog.shard_name(*first);
    let mut unequal = Vec::new();
    for (id, actual) in others {
        if let Some(text) = difference(actual, definition, first) {
            unequal.push(critical(catalog, table, *id, text, UNEQUAL));
        }
    }
    let advice = if unequal.is_empty() { CHANGED } else { UNEQUAL };
    let mut out = Vec::new();
    for (id, actual) in found {
        if let Some(text) = against_catalog(table, actual) {
            out.push(critical(catalog, table, *id, text, advice));
        }
    }
    if out.is_empty() { unequal } else { out }
}

fn against_catalog(table: &Table, actual: &TableDefinition) -> Option<String> {
    let known = &table.definition;
    if !matches!(table.placement, Placement::View(_)) {
        return difference(actual, known, "the catalog");
    }
    // Compare names only: a view's column types follow its base tables.
    let missing = known
        .columns
        .iter()
        .find(|c| actual.column(&c.name).is_none());
    if let Some(c) = missing {
        return Some(format!(
            "column {} is missing, but is in the catalog",
            c.name
        ));
    }
    let is_known = |c: &&Column| known.column(&c.name).is_some();
    let order = actual.columns.iter().filter(is_known);
    let mut pairs = order.zip(&known.columns);
    let same = pairs.all(|(a, b)| a.name.is_name(&b.name));
    (!same).then(|| {
        let names: Vec<_> = known.columns.iter().map(|c| c.name.as_str()).collect();
        let names = names.join(", ");
        format!("the column order differs from the catalog: {names}")
    })
}

#[cfg(test)]
mod tests;
