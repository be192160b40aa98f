//! The cluster: its shards and servers, where rows are, what is on its way, and who changed what.

use crate::exec::virtual_tables::cell::{Cell, ROWS_MAX, Rows};
use crate::session::Session;
use catalog::{Catalog, Placement, Role};
use peers::call::{Counters, POOL_STATES};
use peers::{Asked, Heard};
use schema::size::TableSizes;
use stats::{PartitionKey, PartitionLoad};
use std::collections::BTreeMap;
use txn::unfinished::{self, Unfinished};

pub(super) fn shards(s: &Session, catalog: &Catalog) -> Rows {
    let handles = s.worker.shared.shards();
    let row = |shard: &catalog::Shard| {
        let health = handles.get(&shard.name).map(|h| &h.health);
        let detail = health.map(|h| h.detail()).unwrap_or_default();
        let is_up = health.is_some_and(|h| h.answers() == shard::Answers::Yes);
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

pub(super) fn instances(catalog: &Catalog) -> Rows {
    let mut rows = Vec::new();
    for shard in catalog.shards.values() {
        rows.extend(shard.instances().iter().map(|instance| {
            let role = match instance.role {
                Role::Primary => "primary",
                Role::Replica => "replica",
            };
            vec![
                shard.name.as_str().into(),
                role.into(),
                instance.host.as_str().into(),
                u64::from(instance.port).into(),
                instance.zone.as_str().into(),
            ]
        }));
    }
    rows
}

/// Connections of each proxy to each shard, by what they do.
pub(super) fn pools(asked: &Asked<Counters>) -> Rows {
    let mut rows = Vec::new();
    for Heard { proxy, answer } in &asked.heard {
        let mut of_shards: BTreeMap<&str, [u64; POOL_STATES.len()]> = BTreeMap::new();
        for (name, n) in answer.iter().flat_map(|c| &c.counts) {
            let named = name.strip_prefix("pool_").and_then(|n| n.split_once('_'));
            let Some((state, shard)) = named else {
                continue;
            };
            if let Some(at) = POOL_STATES.iter().position(|s| *s == state) {
                of_shards.entry(shard).or_default()[at] = *n;
            }
        }
        rows.extend(of_shards.into_iter().map(|(shard, counts)| {
            let mut row: Vec<Cell> = vec![proxy.name.as_str().into(), shard.into()];
            row.extend(counts.map(Cell::from));
            row
        }));
    }
    rows
}

/// Branches that wait for their home. A shard that could not be asked has a row that says so.
pub(super) fn global_transactions(catalog: &Catalog, found: &Unfinished) -> Rows {
    let waiting = found.branches.iter().map(|branch| {
        let (gid, shard) = (branch.xid.gid, branch.xid.shard);
        vec![
            gid.to_string().into(),
            catalog.shard_name(gid.home()).into(),
            catalog.shard_name(shard).into(),
            (unfinished::age(gid).as_millis() as u64).into(),
            branch.text().into(),
        ]
    });
    let silent = found.silent.iter().map(|(shard, why)| {
        let state = format!("unknown, as the shard cannot be asked: {why}");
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

/// Partitions by table. Rows and bytes are those of the table on the partition's shard, as its server
/// estimates them.
pub(super) fn partitions(
    catalog: &Catalog,
    loads: &BTreeMap<PartitionKey, PartitionLoad>,
    sizes: &TableSizes,
) -> Rows {
    let mut rows = Vec::new();
    for table in catalog.tables.values() {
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

pub(super) fn traffic_rules(s: &Session, catalog: &Catalog) -> Rows {
    let hits = s.worker.shared.traffic.hits();
    let rules = catalog.traffic.iter().map(|(number, rule)| {
        vec![
            (*number).into(),
            rule.whose().into(),
            rule.effect().into(),
            rule.reason.as_str().into(),
            rule.until_ms.map_or(Cell::Null, Cell::Moment),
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
    catalog::settings::SETTINGS.iter().map(row).collect()
}

pub(super) fn audit(state: &catalog::State) -> Rows {
    let row = |r: &catalog::state::AuditRecord| {
        vec![
            r.number.into(),
            Cell::Moment(r.at_ms),
            r.who.as_str().into(),
            r.what.as_str().into(),
            r.epoch.into(),
        ]
    };
    let newest = state.audit.iter().rev().take(ROWS_MAX);
    newest.map(row).collect()
}
