//! Virtual tables about the cluster: shards, instances, pools, partitions, transactions, jobs, traffic rules,
//! settings and the audit log.

use crate::exec::system::virtual_tables::cell::{Cell, ROWS_MAX, Rows};
use crate::worker::Worker;
use catalog::{Catalog, Placement};
use peers::call::{Counters, POOL_STATES};
use peers::{PeerOutcome, PeerReplies};
use schema::size::TableSizes;
use stats::{PartitionKey, PartitionLoad};
use std::collections::BTreeMap;
use txn::in_doubt_listing;
use txn::in_doubt_listing::InDoubtList;

pub(super) fn shards(worker: &Worker, catalog: &Catalog) -> Rows {
    let handles = worker.shared.shards();
    let row = |shard: &catalog::Shard| {
        let health = handles.get(&shard.name).map(|h| &h.health);
        let detail = health.map(|h| h.detail()).unwrap_or_default();
        let is_up = health.is_some_and(|h| h.status() == shard::HealthStatus::Up);
        let (host, port) = shard.primary().address();
        vec![
            shard.name.as_str().into(),
            host.into(),
            u64::from(port).into(),
            u64::from(is_up).into(),
            detail.version.into(),
            detail.error.to_string().into(),
            u64::from(shard.disabled).into(),
        ]
    };
    catalog.shards.values().map(row).collect()
}

pub(super) fn instances(worker: &Worker, catalog: &Catalog) -> Rows {
    let shared = &worker.shared;
    let mut rows = Vec::new();
    for shard in catalog.shards.values() {
        rows.extend(shard.instances().iter().map(|instance| {
            let seen = shared
                .topology
                .summary(catalog, &shared.directory, shard, instance);
            vec![
                shard.name.as_str().into(),
                instance.role.name().into(),
                instance.host.as_str().into(),
                u64::from(instance.port).into(),
                instance.zone.as_str().into(),
                instance.name.as_str().into(),
                instance.state.name().into(),
                u64::from(seen.is_reachable).into(),
                u64::from(seen.is_replicating).into(),
                seen.semi_sync.into(),
                seen.lag_ms().into(),
            ]
        }));
    }
    rows
}

/// Returns each proxy's connection counts per shard, by state.
pub(super) fn pools(replies: &PeerReplies<Counters>) -> Rows {
    let mut rows = Vec::new();
    for PeerOutcome { proxy, result } in &replies.per_proxy {
        let mut by_shard: BTreeMap<&str, [u64; POOL_STATES.len()]> = BTreeMap::new();
        for (name, n) in result.iter().flat_map(|c| &c.counts) {
            let named = name.strip_prefix("pool_").and_then(|n| n.split_once('_'));
            let Some((state, shard)) = named else {
                continue;
            };
            if let Some(at) = POOL_STATES.iter().position(|s| *s == state) {
                by_shard.entry(shard).or_default()[at] = *n;
            }
        }
        rows.extend(by_shard.into_iter().map(|(shard, counts)| {
            let mut row: Vec<Cell> = vec![proxy.name.as_str().into(), shard.into()];
            row.extend(counts.map(Cell::from));
            row
        }));
    }
    rows
}

/// Returns the in-doubt branches, and one row for each shard that could not be queried.
pub(super) fn global_transactions(catalog: &Catalog, found: &InDoubtList) -> Rows {
    let waiting = found.branches.iter().map(|branch| {
        let gid = branch.xid.gid;
        let shard = branch.xid.shard;
        vec![
            gid.to_string().into(),
            catalog.shard_name(gid.coordinator()).into(),
            catalog.shard_name(shard).into(),
            (in_doubt_listing::age(gid).as_millis() as u64).into(),
            branch.text().into(),
        ]
    });
    let silent = found.unreachable.iter().map(|(shard, why)| {
        let state = format!("unknown, because the shard cannot be queried: {why}");
        let shard = catalog.shard_name(*shard);
        vec![
            Cell::Null,
            Cell::Null,
            shard.into(),
            Cell::Null,
            state.into(),
        ]
    });
    waiting.chain(silent).take(ROWS_MAX).collect()
}

/// Returns the partitions of each table. Rows and bytes are the server's estimates for the whole table on the
/// partition's shard.
pub(super) fn partitions(
    catalog: &Catalog,
    loads: &BTreeMap<PartitionKey, PartitionLoad>,
    sizes: &TableSizes,
) -> Rows {
    let mut rows = Vec::new();
    for table in catalog.visible_tables() {
        let Placement::Sharded(sharding) = &table.placement else {
            continue;
        };
        for p in sharding.group.partitions() {
            let key = PartitionKey {
                group: sharding.group.id.0,
                partition: p.id.0,
            };
            let load = loads.get(&key).copied().unwrap_or_default();
            let size = sizes.of(p.shard, &table.name);
            rows.push(vec![
                table.name.database.as_str().into(),
                table.name.table.as_str().into(),
                sharding.group.id.0.into(),
                p.name.as_str().into(),
                catalog.shard_name(p.shard).into(),
                load.reads.into(),
                load.writes.into(),
                load.rows.into(),
                size.map(|s| s.rows).into(),
                size.map(|s| s.bytes).into(),
            ]);
        }
    }
    rows.truncate(ROWS_MAX);
    rows
}

pub(super) fn jobs(catalog: &Catalog) -> Rows {
    let mut rows = Vec::new();
    for job in catalog.jobs.values() {
        for (shard, progress) in job.progress() {
            let objects: Vec<_> = job.objects.iter().map(|o| o.to_string()).collect();
            rows.push(vec![
                job.id.0.into(),
                objects.join(", ").into(),
                job.statement_text().into(),
                catalog.shard_name(shard).into(),
                progress.into(),
            ]);
        }
    }
    rows
}

pub(super) fn traffic_rules(worker: &Worker, catalog: &Catalog) -> Rows {
    let hits = worker.shared.traffic.hits();
    let rules = catalog.traffic.iter().map(|(number, rule)| {
        vec![
            (*number).into(),
            rule.describe_match().into(),
            rule.effect().into(),
            rule.reason.as_str().into(),
            rule.until_ms.map_or(Cell::Null, Cell::Timestamp),
            hits.get(number).copied().unwrap_or_default().into(),
        ]
    });
    rules.collect()
}

pub(super) fn settings(state: &catalog::State) -> Rows {
    let row = |s: &catalog::settings::Setting| {
        vec![
            s.name.into(),
            state.setting(s.name).unwrap_or(s.default).into(),
            s.default.into(),
            s.help.into(),
        ]
    };
    catalog::settings::all().map(row).collect()
}

pub(super) fn audit(state: &catalog::State) -> Rows {
    let row = |r: &catalog::state::AuditRecord| {
        vec![
            r.number.into(),
            Cell::Timestamp(r.at_ms),
            r.who.as_str().into(),
            r.what.as_str().into(),
            r.epoch.into(),
        ]
    };
    let newest = state.audit.iter().rev().take(ROWS_MAX);
    newest.map(row).collect()
}
