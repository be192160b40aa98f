//! Verifies global indexes and the other unique keys that no shard enforces alone: in full on request, and
//! by samples in the inspection.

use crate::Cluster;
use crate::refusal::refused;
use crate::shard_tables::ShardTables;
use admin_types::index::IndexVerification;
use admin_types::report::{Finding, Severity};
use catalog::global_index::{Uniqueness, is_index_table};
use catalog::{Catalog, Rejected, ShardId, Table, TableName};
use meta_client::MetaError;
use rebalance::global_index::{IndexError, KeyReport, VerifyScope};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

/// How long one inspection takes samples.
const SAMPLING_TIME: Duration = Duration::from_secs(5);
/// Values that a finding lists.
const SHOWN_VALUES_MAX: usize = 3;

/// The result of verifying a table's keys.
pub(crate) type VerifyResult = Result<Vec<IndexVerification>, MetaError>;

/// Verifies the keys of a table, which need not be in the catalog.
pub(crate) async fn verify(
    cluster: &Cluster,
    catalog: &Catalog,
    table: &Arc<Table>,
    scope: VerifyScope,
) -> Result<Vec<KeyReport>, IndexError> {
    rebalance::global_index::verify(
        cluster.meta.clone(),
        cluster.shards.clone(),
        catalog,
        table,
        scope,
    )
    .await
}

/// Verifies all rows of a table, unless the caller goes away.
pub(crate) async fn serve(
    cluster: Arc<Cluster>,
    name: TableName,
    mut reply: oneshot::Sender<VerifyResult>,
) {
    let view = |report: KeyReport| IndexVerification {
        table: name.to_string(),
        key: report.key,
        rows: report.rows,
        duplicates: report.duplicates.into_iter().collect(),
        missing_entries: report.missing_entries.into_iter().collect(),
        stale_entries: report.stale_entries,
        is_partial: report.is_partial,
    };
    let work = async {
        let catalog = cluster.catalog();
        let table = catalog.tables.get(&name);
        let table = table.ok_or_else(|| Rejected::Missing(format!("table {name}")))?;
        let reports = verify(&cluster, &catalog, table, VerifyScope::Full).await;
        let reports = reports.map_err(refused)?;
        Ok::<_, MetaError>(reports.into_iter().map(view).collect())
    };
    let verified = tokio::select! {
        verified = work => verified,
        () = reply.closed() => return,
    };
    let _ = reply.send(verified);
}

/// Reports incomplete indexes, orphaned index tables, and the wrong rows in a sample. `on_shards` was read
/// from the shards after `catalog`.
pub(crate) async fn inspect(
    cluster: &Cluster,
    catalog: &Catalog,
    on_shards: &BTreeMap<ShardId, ShardTables>,
) -> Vec<Finding> {
    let mut out = Vec::from_iter(catalog.tables.values().filter_map(|t| incomplete_index(t)));
    if catalog.jobs.is_empty() && cluster.catalog().epoch == catalog.epoch {
        out.extend(orphans(catalog, on_shards));
    }
    let has_global_key = |t: &&Arc<Table>| {
        let mut keys = t.definition.unique_keys.iter();
        keys.any(|key| t.uniqueness(key) != Uniqueness::Local)
    };
    let tables = Vec::from_iter(catalog.tables.values().filter(has_global_key));
    let until = Instant::now() + SAMPLING_TIME;
    let mut sound = 0;
    for table in &tables {
        let sample = verify(cluster, catalog, table, VerifyScope::Sample);
        let Ok(reports) = timeout_at(until, sample).await else {
            break;
        };
        // Other checks report a shard that is down, and DDL may have changed the table.
        let Ok(reports) = reports else {
            continue;
        };
        let found = Vec::from_iter(reports.iter().flat_map(|r| wrong_rows(&table.name, r)));
        sound += usize::from(found.is_empty());
        out.extend(found);
    }
    if sound > 0 {
        let text = format!(
            "no duplicates or missing index entries in samples of {sound} of {} tables",
            tables.len()
        );
        out.push(Finding::ok("unique keys", text));
    }
    out
}

fn incomplete_index(table: &Table) -> Option<Finding> {
    let name = &table.name;
    let (severity, text, advice) = match &table.options.index_error {
        _ if !table.has_incomplete_index() => return None,
        Some(why) => (
            Severity::Critical,
            format!("its global indexes could not be built: {why}"),
            format!("remove the cause, then run shardctl index rebuild {name}"),
        ),
        None => (
            Severity::Warning,
            "a global index is not complete, so writes search all shards for duplicates"
                .to_string(),
            "follow the build with shardctl job list; it waits for resharding jobs on the index"
                .to_string(),
        ),
    };
    Some(Finding::new(
        severity,
        format!("table {name}"),
        text,
        advice,
    ))
}

fn wrong_rows(table: &TableName, report: &KeyReport) -> Vec<Finding> {
    let key = &report.key;
    let duplicates = (
        &report.duplicates,
        format!("rows on different shards have the same value of the unique key {key}"),
        format!("list all with shardctl index verify {table}, and change or delete the rows"),
    );
    let missing = (
        &report.missing_entries,
        format!("rows have no entry in the global index of {key}, so duplicates would be accepted"),
        format!("stop writing directly to the shards, and run shardctl index rebuild {table}"),
    );
    let finding = |(values, what, advice): (&BTreeSet<String>, String, String)| {
        let shown = Vec::from_iter(
            values
                .iter()
                .take(SHOWN_VALUES_MAX)
                .map(|v| format!("'{v}'")),
        );
        let subject = format!("table {table}");
        let text = format!("{what}: {}", shown.join(", "));
        (!values.is_empty()).then(|| Finding::new(Severity::Critical, subject, text, advice))
    };
    [duplicates, missing]
        .into_iter()
        .filter_map(finding)
        .collect()
}

/// Finds the index tables on the shards that the catalog does not have.
fn orphans(catalog: &Catalog, on_shards: &BTreeMap<ShardId, ShardTables>) -> Vec<Finding> {
    let mut found = BTreeMap::<TableName, Vec<&str>>::new();
    for (shard, databases) in on_shards {
        for (database, tables) in databases {
            let is_orphan = |t: &&String| is_index_table(t) && catalog.table(database, t).is_none();
            for table in tables.keys().filter(is_orphan) {
                let shards = found.entry(TableName::new(database, table)).or_default();
                shards.push(catalog.shard_name(*shard));
            }
        }
    }
    let finding = |(name, shards): (TableName, Vec<&str>)| {
        let text = format!(
            "the index table on {} belongs to no index",
            shards.join(", ")
        );
        let advice = format!("run DROP TABLE {} directly on these shards", name.quoted());
        Finding::new(Severity::Warning, format!("table {name}"), text, advice)
    };
    found.into_iter().map(finding).collect()
}
