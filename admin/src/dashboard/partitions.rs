//! Table groups, their partitions, and where these are.

use super::page::{Frame, html};
use super::{Dashboard, shown};
use askama::Template;
use axum::extract::State;
use axum::response::Response;
use catalog::function::Upper;
use catalog::group::{Bounds, Partition, TableGroup};
use catalog::{Catalog, Placement, ShardId, Table};
use schema::size::TableSizes;
use stats::{PartitionKey, PartitionLoad};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long the page waits for the sizes of tables.
const SIZES_TIME: Duration = Duration::from_millis(250);

/// Partitions of a group that are listed: the busiest, if there are more.
const ROWS_MAX: usize = 64;
/// Cells of a strip; where there are more partitions, neighbours share one.
const CELLS_MAX: usize = 200;
/// Shards have as many colours.
const COLORS: usize = 8;
/// Values of a list partition that are shown.
const VALUES_MAX: usize = 8;

struct PartitionRow {
    name: String,
    bounds: String,
    shard: String,
    /// Which colour the shard has.
    color: usize,
    /// Its part of the group's statements, in percent, and how many it had.
    share: u64,
    reads: String,
    writes: String,
    /// Rows and bytes on its shard.
    rows: String,
    bytes: String,
}

/// A part of the strips above the list.
#[derive(Default)]
struct StripCell {
    name: String,
    color: usize,
    /// Its width: slots of a hash function, else equal parts.
    weight: u64,
    load: u64,
    bytes: u64,
    /// Load and size beside the cell that has the most, in percent.
    heat: u64,
    fill: u64,
}

/// What there is to say of a partition.
struct Measured<'a> {
    partition: &'a Partition,
    load: PartitionLoad,
    /// Rows and bytes of the group on the partition's shard, if it has said them.
    size: Option<(u64, u64)>,
    /// Partitions of the group on the same shard.
    beside: u64,
}

/// What is known of all partitions.
struct Known<'a> {
    catalog: &'a Catalog,
    loads: BTreeMap<PartitionKey, PartitionLoad>,
    sizes: Option<Arc<TableSizes>>,
}

struct Group {
    tables: String,
    function: String,
    strip: Vec<StripCell>,
    partitions: Vec<PartitionRow>,
    /// Partitions that are not listed.
    more: usize,
}

struct Single {
    database: String,
    shard: String,
    tables: usize,
}

#[derive(Template)]
#[template(path = "partitions.html")]
struct Partitions {
    frame: Frame,
    groups: Vec<Group>,
    singles: Vec<Single>,
    references: Vec<String>,
}

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    let catalog = dashboard.orders.meta().watch().borrow().clone();
    let proxies = dashboard.orders.proxies();
    let (loads, sizes) = tokio::join!(
        proxies.partitions(),
        dashboard.orders.table_sizes(SIZES_TIME)
    );
    let mut frame = dashboard.frame("Partitions", "/partitions");
    if sizes.is_none() {
        let why = "sizes: the shards are still counting, look again in a moment";
        frame.missing.push(why.to_string());
    }
    let known = Known {
        catalog: &catalog,
        loads,
        sizes,
    };
    let references = catalog.tables.values();
    let references = references.filter(|t| t.placement == Placement::Reference);
    html(&Partitions {
        frame,
        groups: catalog.groups.values().map(|g| known.group(g)).collect(),
        singles: singles(&catalog),
        references: references.map(|t| t.name.to_string()).collect(),
    })
}

impl Known<'_> {
    fn group(&self, group: &TableGroup) -> Group {
        let of_group = |t: &&Arc<Table>| t.sharding().is_some_and(|s| s.group.id == group.id);
        let tables: Vec<_> = self.catalog.tables.values().filter(of_group).collect();
        let key = tables.first().and_then(|t| t.sharding());
        let key = key.map_or(Vec::new(), |s| {
            s.key.iter().map(|k| k.name.as_str()).collect()
        });
        let names: Vec<_> = tables.iter().map(|t| t.name.to_string()).collect();
        let mut all = self.measured(group, &tables);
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
            more: all.len().saturating_sub(ROWS_MAX),
            partitions: all
                .iter()
                .take(ROWS_MAX)
                .map(|m| self.row(m, sum))
                .collect(),
        }
    }

    fn measured<'g>(&self, group: &'g TableGroup, tables: &[&Arc<Table>]) -> Vec<Measured<'g>> {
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
        let measured = |partition: &'g Partition| {
            let key = PartitionKey {
                group: group.id.0,
                partition: partition.id.0,
            };
            Measured {
                partition,
                load: self.loads.get(&key).copied().unwrap_or_default(),
                size: of_shard.get(&partition.shard).copied().flatten(),
                beside: on_shard.get(&partition.shard).copied().unwrap_or(1),
            }
        };
        group.partitions().iter().map(measured).collect()
    }

    fn color(&self, shard: ShardId) -> usize {
        let place = self.catalog.shards.keys().position(|s| *s == shard);
        place.unwrap_or(0) % COLORS
    }

    fn strip(&self, all: &[Measured<'_>]) -> Vec<StripCell> {
        let together = all.len().div_ceil(CELLS_MAX).max(1);
        let cell = |part: &[Measured<'_>]| StripCell {
            name: match part {
                [one] => one.partition.name.clone(),
                _ => String::new(),
            },
            color: part.first().map_or(0, |m| self.color(m.partition.shard)),
            weight: part.iter().map(|m| weight(&m.partition.bounds)).sum(),
            load: part.iter().map(|m| m.load.reads + m.load.writes).sum(),
            bytes: part.iter().map(Measured::bytes).sum(),
            ..Default::default()
        };
        let mut cells: Vec<_> = all.chunks(together).map(cell).collect();
        let most = |of: fn(&StripCell) -> u64| cells.iter().map(of).max().unwrap_or(0);
        let (load, bytes) = (most(|c| c.load), most(|c| c.bytes));
        for cell in &mut cells {
            cell.heat = shown::percent(cell.load, load);
            cell.fill = shown::percent(cell.bytes, bytes);
        }
        cells
    }

    fn row(&self, m: &Measured<'_>, sum: PartitionLoad) -> PartitionRow {
        let (p, load) = (m.partition, m.load);
        // Servers know tables, not partitions.
        let shared = match m.beside {
            0 | 1 => String::new(),
            n => format!(" in {n}"),
        };
        let size = |of: fn((u64, u64)) -> String| {
            let said = m.size.map(|s| of(s) + &shared);
            said.unwrap_or("–".to_string())
        };
        PartitionRow {
            name: p.name.clone(),
            bounds: bounds(&p.bounds),
            shard: self.catalog.shard_name(p.shard).to_string(),
            color: self.color(p.shard),
            share: shown::percent(load.reads + load.writes, sum.reads + sum.writes),
            reads: shown::count(load.reads),
            writes: shown::count(load.writes),
            rows: size(|(rows, _)| shown::count(rows)),
            bytes: size(|(_, bytes)| shown::bytes(bytes)),
        }
    }
}

impl Measured<'_> {
    /// About how large it is: the partitions of a shard count as equal.
    fn bytes(&self) -> u64 {
        self.size.map_or(0, |(_, bytes)| bytes / self.beside.max(1))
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
        Bounds::Below(upper) => format!("below {}", key(upper)),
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

fn key(values: &[Upper]) -> String {
    let one = |v: &Upper| match v {
        Upper::Null => "NULL".to_string(),
        Upper::Number(n) => n.clone(),
        Upper::Text(t) => format!("'{t}'"),
        Upper::MaxValue => "everything".to_string(),
    };
    let values: Vec<_> = values.iter().map(one).collect();
    values.join(", ")
}

fn singles(catalog: &Catalog) -> Vec<Single> {
    let of = |(name, database): (&String, &catalog::Database)| {
        let single = |t: &&Arc<Table>| {
            t.name.database == *name && matches!(t.placement, Placement::Single(_))
        };
        Single {
            database: name.clone(),
            shard: catalog.shard_name(database.default_shard).to_string(),
            tables: catalog.tables.values().filter(single).count(),
        }
    };
    catalog.databases.iter().map(of).collect()
}
