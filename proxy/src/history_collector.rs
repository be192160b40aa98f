//! Moves the workers' statistics into the history, and marks changes of the cluster in it.

use crate::catalog_diff::changed_tables;
use crate::process_state::Shared;
use crate::worker_request::WorkerRequest;
use catalog::global_index::is_index_table;
use catalog::{Catalog, Job, TableName};
use meta_client::clock::now_ms;
use stats::formatting::shorten;
use stats::history::{Marker, MarkerKind};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const MINUTE_MS: u64 = 60_000;
/// Tables named in the marker of a schema change.
const NAMES_MAX: usize = 3;
const STATEMENT_CHARS_MAX: usize = 200;

/// The changes between two catalogs that may explain a change in performance.
fn changes(old: &Catalog, new: &Catalog) -> Vec<(MarkerKind, String)> {
    let mut changes = Vec::new();
    for (id, shard) in &new.shards {
        if old.shards.get(id).is_some_and(|old| old.term != shard.term) {
            let text = format!("New primary of {}: {}", shard.name, shard.primary().name);
            changes.push((MarkerKind::Failover, text));
        }
    }
    for (id, before) in &old.reshards {
        let was = before.phase.is_cut_over();
        if new
            .reshards
            .get(id)
            .is_some_and(|now| now.phase.is_cut_over() != was)
        {
            let what = if was { "Rollback" } else { "Cutover" };
            // The job's text may hold a key value.
            let text = format!("{what} of job {}", id.0);
            changes.push((MarkerKind::Cutover, text));
        }
    }
    let differs = |name: &&TableName| {
        let before = old.tables.get(*name).map(|table| &table.definition);
        let after = new.tables.get(*name).map(|table| &table.definition);
        before != after && !is_index_table(&name.table)
    };
    if changes.is_empty() {
        let changed = changed_tables(&old.tables, &new.tables)
            .into_iter()
            .filter(differs);
        changes.extend(schema_change(changed).map(|text| (MarkerKind::SchemaChange, text)));
    }
    for name in BTreeSet::from_iter(old.settings.keys().chain(new.settings.keys())) {
        let [was, now] = [old, new].map(|c| c.settings.get(name).map_or("default", String::as_str));
        let text = format!("Setting {name} changed from {was} to {now}");
        changes.extend((was != now).then_some((MarkerKind::Setting, text)));
    }
    changes
}

fn schema_change<'a>(objects: impl Iterator<Item = &'a TableName>) -> Option<String> {
    let tables = objects.filter(|name| !name.table.is_empty());
    let names = Vec::from_iter(tables.take(NAMES_MAX).map(TableName::to_string)).join(", ");
    (!names.is_empty()).then(|| format!("{}{names}", Marker::SCHEMA_CHANGE))
}

impl Shared {
    /// Marks a completed DDL job. The catalog shows neither its outcome nor secondary indexes.
    pub(crate) fn mark_schema_change(&self, job: &Job) {
        if let Some(change) = schema_change(job.objects.iter()) {
            let statement = sampling::Literals::Hidden.display(&job.statement_text());
            self.statistics.add_marker(Marker {
                at_ms: now_ms(),
                kind: MarkerKind::SchemaChange,
                text: format!("{change}: {}", shorten(&statement, STATEMENT_CHARS_MAX)),
            });
        }
    }

    /// Collects what the workers have counted, so that a following query sees it.
    pub(crate) async fn collect_statistics(&self) {
        self.ask_workers(WorkerRequest::HandOverStatistics).await;
        let proxies = self.peers.cached_proxies();
        let serving = proxies.iter().filter(|proxy| !proxy.resharding_worker);
        self.statistics
            .collect(serving.map(|proxy| proxy.name.clone()).collect());
    }

    /// Records the history for the lifetime of the runtime.
    pub async fn record_history(self: Arc<Self>) {
        let mut updates = self.meta.watch();
        let mut catalog = updates.borrow_and_update().clone();
        loop {
            let rest = Duration::from_millis(MINUTE_MS - now_ms() % MINUTE_MS);
            tokio::select! {
                () = tokio::time::sleep(rest) => self.collect_statistics().await,
                Ok(()) = updates.changed() => {
                    let new = updates.borrow_and_update().clone();
                    for (kind, text) in changes(&catalog, &new) {
                        self.statistics.add_marker(Marker { at_ms: now_ms(), kind, text });
                    }
                    catalog = new;
                }
            }
            supervisor::succeeded();
        }
    }

    /// Stores the history of the current minute. Call it after the workers have stopped.
    pub async fn save_history(&self) {
        self.statistics.collect(Default::default());
        if let Err(error) = self.statistics.history.checkpoint().await {
            tracing::warn!(%error, "the statement history of the last minute may be lost");
        }
    }
}
