//! The Partitions page: table groups with the placement, load and size of their partitions.

use super::page::{Layout, html};
use super::time_range::PageRange;
use super::{Dashboard, formatting, heat_map};
use askama::Template;
use axum::extract::State;
use axum::response::Response;
use catalog::function::BoundLiteral;
use catalog::group::{Bounds, Partition, TableGroup};
use catalog::{Catalog, Placement, ShardId, Table};
use schema::size::TableSizes;
use stats::history::{HistoryReport, Selection};
use stats::{PartitionKey, PartitionLoad, merge_partitions};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long the page waits for table sizes.
const SIZES_TIMEOUT: Duration = Duration::from_millis(250);

/// Maximum number of partitions listed per group; the busiest are chosen.
const ROWS_MAX: usize = 64;
/// Maximum number of cells in a strip; beyond that, adjacent partitions share a cell.
const CELLS_MAX: usize = 200;
/// Number of distinct shard colours.
const COLORS: usize = 8;
/// Maximum number of values shown for a LIST partition.
const VALUES_MAX: usize = 8;

struct PartitionRow {
    name: String,
    bounds: String,
    shard: String,
    /// Index of the shard's colour.
    color: usize,
    /// The partition's percentage of the group's statements.
    share: u64,
    reads: String,
    writes: String,
    /// Rows of the group on the partition's shard.
    rows: String,
    bytes: String,
}

/// One cell of the placement, load and size strips above the table.
#[derive(Default)]
struct StripCell {
    name: String,
    color: usize,
    /// Relative width: the slot count of a hash partition, otherwise 1.
    weight: u64,
    load: u64,
    bytes: u64,
    /// Load (`heat`) and size (`fill`) as a percentage of the largest cell's.
    heat: u64,
    fill: u64,
}

/// Load and size of one partition.
struct PartitionStats<'a> {
    partition: &'a Partition,
    load: PartitionLoad,
    /// Rows and bytes of the group on the partition's shard, if the shard reported them.
    size: Option<(u64, u64)>,
    /// Number of the group's partitions on the same shard, including this one.
    partitions_on_shard: u64,
}

/// The catalog, loads and sizes from which the page is built.
struct PartitionData<'a> {
    catalog: &'a Catalog,
    history: &'a HistoryReport,
    /// The load of the whole time range.
    loads: BTreeMap<PartitionKey, PartitionLoad>,
    sizes: Option<Arc<TableSizes>>,
}

struct Group {
    tables: String,
    function: String,
    strip: Vec<StripCell>,
    heat_map: String,
    partitions: Vec<PartitionRow>,
    /// Number of partitions that are not listed.
    more: usize,
}

struct UnshardedRow {
    database: String,
    shard: String,
    tables: usize,
}

#[derive(Template)]
#[template(path = "partitions.html")]
struct Partitions {
    layout: Layout,
    groups: Vec<Group>,
    unsharded: Vec<UnshardedRow>,
    references: Vec<String>,
}

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    let catalog = dashboard.controller.meta().watch().borrow().clone();
    let proxies = dashboard.controller.proxies();
    let (history, sizes) = tokio::join!(
        proxies.history(PageRange::current().resolve(), Selection::Partitions),
        dashboard.controller.table_sizes(SIZES_TIMEOUT)
    );
    let mut layout = dashboard
        .layout("Partitions", "/partitions")
        .with_history(&history.coverage);
    if sizes.is_none() {
        let why = "table sizes are still being collected; reload the page in a moment";
        layout.warnings.push(why.to_string());
    }
    let known = PartitionData {
        catalog: &catalog,
        history: &history.report,
        loads: merge_partitions(history.report.series.values().map(|p| p.partitions.clone())),
        sizes,
    };
    let references = catalog.tables.values();
    let references = references.filter(|t| t.placement == Placement::Reference);
    html(&Partitions {
        layout,
        groups: catalog.groups.values().map(|g| known.group(g)).collect(),
        unsharded: unsharded(&catalog),
        references: references.map(|t| t.name.to_string()).collect(),
    })
}

impl PartitionData<'_> {
    fn group(&self, group: &TableGroup) -> Group {
        let of_group = |t: &&Arc<Table>| t.sharding().is_some_and(|s| s.group.id == group.id);
        let tables: Vec<_> = self.catalog.tables.values().filter(of_group).collect();
        let visible: Vec<_> = self.catalog.visible_tables().filter(of_group).collect();
        let key = visible.first().and_then(|t| t.sharding());
        let key = key.map_or(Vec::new(), |s| {
            s.key.iter().map(|k| k.name.as_str()).collect()
        });
        let mut names: Vec<_> = visible.iter().map(|t| t.name.to_string()).collect();
        names.extend((visible.len() < tables.len()).then(|| "global indexes".to_string()));
        let mut all = self.partition_stats(group, &tables);
        let mut sum = PartitionLoad::default();
        all.iter().for_each(|m| sum.merge(&m.load));
        let strip = self.strip(&all);
        if all.len() > ROWS_MAX {
            all.sort_by_key(|m| Reverse(m.load.reads + m.load.writes));
        }
        Group {
            tables: names.join(", "),
            function: format!("{} ({})", group.kind().name(), key.join(", ")),
            strip,
            heat_map: heat_map::render(group, self.history),
            more: all.len().saturating_sub(ROWS_MAX),
            partitions: all
                .iter()
                .take(ROWS_MAX)
                .map(|m| self.row(m, sum))
                .collect(),
        }
    }

    fn partition_stats<'g>(
        &self,
        group: &'g TableGroup,
        tables: &[&Arc<Table>],
    ) -> Vec<PartitionStats<'g>> {
        let mut on_shard: BTreeMap<ShardId, u64> = BTreeMap::new();
        for p in group.partitions() {
            *on_shard.entry(p.shard).or_default() += 1;
        }
        let size = |shard: ShardId| {
            let sizes = self.sizes.as_ref()?;
            let known = tables.iter().filter_map(|t| sizes.of(shard, &t.name));
            known.fold(None, |sum: Option<(u64, u64)>, size| {
                let (rows, bytes) = sum.unwrap_or_default();
                Some((rows + size.rows, bytes + size.bytes))
            })
        };
        let of_shard: BTreeMap<_, _> = on_shard.keys().map(|s| (*s, size(*s))).collect();
        let partition_stats = |partition: &'g Partition| {
            let key = PartitionKey {
                group: group.id.0,
                partition: partition.id.0,
            };
            PartitionStats {
                partition,
                load: self.loads.get(&key).copied().unwrap_or_default(),
                size: of_shard.get(&partition.shard).copied().flatten(),
                partitions_on_shard: on_shard.get(&partition.shard).copied().unwrap_or(1),
            }
        };
        group.partitions().iter().map(partition_stats).collect()
    }

    fn color(&self, shard: ShardId) -> usize {
        let place = self.catalog.shards.keys().position(|s| *s == shard);
        place.unwrap_or(0) % COLORS
    }

    fn strip(&self, all: &[PartitionStats<'_>]) -> Vec<StripCell> {
        let together = all.len().div_ceil(CELLS_MAX).max(1);
        let cell = |part: &[PartitionStats<'_>]| StripCell {
            name: match part {
                [one] => one.partition.name.clone(),
                _ => String::new(),
            },
            color: part.first().map_or(0, |m| self.color(m.partition.shard)),
            weight: part.iter().map(|m| weight(&m.partition.bounds)).sum(),
            load: part.iter().map(|m| m.load.reads + m.load.writes).sum(),
            bytes: part.iter().map(PartitionStats::bytes).sum(),
            ..Default::default()
        };
        let mut cells: Vec<_> = all.chunks(together).map(cell).collect();
        let most = |of: fn(&StripCell) -> u64| cells.iter().map(of).max().unwrap_or(0);
        let load = most(|c| c.load);
        let bytes = most(|c| c.bytes);
        for cell in &mut cells {
            cell.heat = formatting::percent(cell.load, load);
            cell.fill = formatting::percent(cell.bytes, bytes);
        }
        cells
    }

    fn row(&self, measured: &PartitionStats<'_>, sum: PartitionLoad) -> PartitionRow {
        let partition = measured.partition;
        let load = measured.load;
        // Servers report sizes per table, not per partition.
        let shared = match measured.partitions_on_shard {
            0 | 1 => String::new(),
            n => format!(" ({n} partitions)"),
        };
        let size = |of: fn((u64, u64)) -> String| {
            let text = measured.size.map(|s| of(s) + &shared);
            text.unwrap_or("–".to_string())
        };
        PartitionRow {
            name: partition.name.clone(),
            bounds: bounds(&partition.bounds),
            shard: self.catalog.shard_name(partition.shard).to_string(),
            color: self.color(partition.shard),
            share: formatting::percent(load.reads + load.writes, sum.reads + sum.writes),
            reads: formatting::count(load.reads),
            writes: formatting::count(load.writes),
            rows: size(|(rows, _)| formatting::count(rows)),
            bytes: size(|(_, bytes)| formatting::bytes(bytes)),
        }
    }
}

impl PartitionStats<'_> {
    /// Estimates the partition's size, assuming that the partitions on a shard are equally large.
    fn bytes(&self) -> u64 {
        self.size
            .map_or(0, |(_, bytes)| bytes / self.partitions_on_shard.max(1))
    }
}

fn weight(bounds: &Bounds) -> u64 {
    match bounds {
        Bounds::Slots(ranges) => ranges.iter().map(|(a, b)| u64::from(b - a)).sum(),
        _ => 1,
    }
}

fn bounds(bounds: &Bounds) -> String {
    match bounds {
        Bounds::Slots(ranges) => {
            let range = |(first, behind): &(u16, u16)| format!("{first} to {}", behind - 1);
            let ranges: Vec<_> = ranges.iter().map(range).collect();
            format!("slots {}", ranges.join(", "))
        }
        Bounds::Below(upper) => format!("less than {}", key(upper)),
        Bounds::Values(values) => {
            let mut shown: Vec<_> = values.iter().take(VALUES_MAX).map(|v| key(v)).collect();
            if values.len() > VALUES_MAX {
                shown.push(format!("and {} more", values.len() - VALUES_MAX));
            }
            shown.join(", ")
        }
        Bounds::Default => "all other values".to_string(),
    }
}

fn key(values: &[BoundLiteral]) -> String {
    let one = |v: &BoundLiteral| match v {
        BoundLiteral::Null => "NULL".to_string(),
        BoundLiteral::Number(n) => n.clone(),
        BoundLiteral::Text(t) => format!("'{t}'"),
        BoundLiteral::MaxValue => "MAXVALUE".to_string(),
    };
    let values: Vec<_> = values.iter().map(one).collect();
    values.join(", ")
}

fn unsharded(catalog: &Catalog) -> Vec<UnshardedRow> {
    let of = |(name, database): (&String, &catalog::Database)| {
        let single = |t: &&Arc<Table>| {
            t.name.database == *name && matches!(t.placement, Placement::Single(_))
        };
        UnshardedRow {
            database: name.clone(),
            shard: catalog.shard_name(database.default_shard).to_string(),
            tables: catalog.visible_tables().filter(single).count(),
        }
    };
    catalog.databases.iter().map(of).collect()
}
