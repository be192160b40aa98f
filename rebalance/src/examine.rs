//! What a redistribution would do, and what stands in its way: all of it at once, before anything happens.

use crate::Trouble;
use crate::conns::Servers;
use crate::fence::beyond_reach;
use crate::foreign::from_outside;
use crate::leave::only_there;
use crate::moves::concerned;
use crate::prepare::{beyond_copies, definition};
use crate::table::{MovingTable, Route};
use crate::{across, checks, privileges, settings, triggers};
use catalog::reshard::{Moved, NewReshard, Reshard, ReshardPhase};
use catalog::{Catalog, JobId, Placement, ShardId, Table};
use meta_client::MetaService;
use schema::foreign_key::{crossing, stays_on_one_shard};
use schema::server_changes;
use schema::shadow::LOSSY_CHARSETS;
use schema::size::of_table;
use schema::users::{SearchScope, Spread, in_the_way};
use shard::ShardDirectory;
use sql::Flavor;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What it takes to take a table's foreign keys from one copy and give them to the other, about.
const KEYS_MS: u32 = 100;

/// What would be copied of one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Estimate {
    /// The table.
    pub table: String,
    /// Names of the shards that get new copies.
    pub shards: Vec<String>,
    /// About how many rows.
    pub rows: u64,
    /// About how many bytes they take.
    pub bytes: u64,
    /// How many of these each shard gets that gets rows, if they are spread evenly.
    pub shares: Vec<(String, u64)>,
}

/// What was found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Examined {
    /// By table.
    pub estimates: Vec<Estimate>,
    /// What stands in the way, with what to do about it.
    pub obstacles: Vec<String>,
    /// Room on the disks of shards by their names, where their servers show it.
    pub free_bytes: BTreeMap<String, u64>,
    /// After how long shards purge their binary log, where they do.
    pub log_retention_s: BTreeMap<String, u64>,
}

/// Looks at the tables, as the catalog has them, and at the servers.
pub async fn examine(
    meta: Arc<dyn MetaService>,
    shards: Arc<ShardDirectory>,
    asked: &NewReshard,
) -> Result<Examined, Trouble> {
    let catalog = meta.watch().borrow().clone();
    let mut out = Examined::default();
    let later = catalog.rearranged(&asked.tables);
    let later = later.as_ref().unwrap_or(&catalog);
    for moved in &asked.tables {
        if let Some(table) = catalog.tables.get(&moved.name) {
            let found = of_definition((&catalog, later), table, moved);
            out.obstacles.extend(found);
        }
    }
    let job = JobId(0);
    let reshard = Reshard {
        asked: asked.clone(),
        phase: ReshardPhase::Copying,
        driver: 0,
        since: 0,
    };
    let servers = Servers {
        shards,
        meta,
        job,
        driver: 0,
    };
    let route = match Route::of(&catalog, job, &reshard) {
        Ok(route) => route,
        Err(why) => {
            out.obstacles.push(why);
            // What the servers lack is to be known at once, too.
            for shard in catalog.shard_ids() {
                of_server((&servers, shard), &asked.tables, &mut out).await?;
            }
            return Ok(out);
        }
    };
    if !asked.leaves.is_empty() {
        let beyond = beyond_reach(&servers, &asked.leaves, None).await?;
        out.obstacles.extend(beyond.map(|b| b.why));
        for shard in &asked.leaves {
            let alone = only_there(&servers, &catalog, *shard).await?;
            out.obstacles.extend(alone);
        }
        return Ok(out);
    }
    out.obstacles.extend(too_many_keys(&route, asked));
    for shard in route.concerned() {
        of_server((&servers, shard), &asked.tables, &mut out).await?;
    }
    match of_tables(&servers, (&catalog, &route), &reshard, &mut out).await {
        // A privilege that is missing must not hide the list that names it.
        Err(e) if e.is_refusal() => out.obstacles.push(e.to_string()),
        done => done?,
    }
    out.obstacles.sort();
    out.obstacles.dedup();
    Ok(out)
}

/// Foreign keys change one table after the other while statements wait.
fn too_many_keys(route: &Route, asked: &NewReshard) -> Option<String> {
    let with_keys = route.tables.iter().filter(|t| !t.foreign_keys.is_empty());
    let needed_ms = KEYS_MS * with_keys.count() as u32;
    (needed_ms > asked.limits.pause_ms_max / 2).then(|| {
        let enough_ms = 2 * needed_ms;
        format!(
            "the foreign keys of so many tables take about {needed_ms} ms of the switch, in which statements \
             wait: allow it by --pause-ms-max {enough_ms}"
        )
    })
}

/// What the servers have, or get at this moment, that would not find the tables after a switch.
pub(crate) async fn in_the_servers(
    servers: &Servers,
    (catalog, route): (&Catalog, &Route),
    reshard: &Reshard,
) -> Result<Vec<String>, Trouble> {
    let mut found = from_outside(servers, route).await?;
    found.extend(across::in_the_way(servers, catalog, route).await?);
    let older = catalog.jobs.keys().find(|id| **id < servers.job);
    found.extend(older.map(|JobId(id)| {
        format!(
            "a change of structure that began before is not done yet: job {id} of SHOW DDL JOBS"
        )
    }));
    for moved in &reshard.asked.tables {
        found.extend(used_inside(servers, catalog, moved).await?);
        found.extend(unknown_view(servers, catalog, moved).await?);
    }
    Ok(found)
}

/// What runs inside of the server of a single table and names it: it would find no table there any more, or
/// a part of its rows. Views are another matter.
async fn used_inside(
    servers: &Servers,
    catalog: &Catalog,
    moved: &Moved,
) -> Result<Option<String>, Trouble> {
    let table = catalog.tables.get(&moved.name);
    let Some(Placement::Single(shard)) = table.map(|t| &t.placement) else {
        return Ok(None);
    };
    let mut conn = servers.plain(*shard).await?;
    let found = in_the_way(&mut conn, &moved.name, Spread::Copies, &SearchScope::Server).await?;
    Ok(found.first().map(|first| {
        let (name, shard) = (&moved.name, &conn.shard);
        format!("the {first} uses {name} inside of {shard}: drop it first")
    }))
}

/// A view that came into the cluster with its server, and that the catalog does not know: it would go on
/// reading the copy that is left behind.
async fn unknown_view(
    servers: &Servers,
    catalog: &Catalog,
    moved: &Moved,
) -> Result<Option<String>, Trouble> {
    let Some(table) = catalog.tables.get(&moved.name).filter(|t| !t.is_view()) else {
        return Ok(None);
    };
    let shards = match &table.placement {
        Placement::Single(shard) | Placement::View(shard) => vec![*shard],
        Placement::Sharded(sharding) => sharding.shards().to_vec(),
        // They are the same everywhere, and so is what a view shows.
        Placement::Reference => return Ok(None),
    };
    let is_known = |object: &str| {
        let name = object.strip_prefix("view ").and_then(|v| v.split_once('.'));
        name.is_none_or(|(database, view)| catalog.table(database, view).is_some())
    };
    for shard in shards {
        let mut conn = servers.plain(shard).await?;
        let found = in_the_way(&mut conn, &moved.name, Spread::Parts, &SearchScope::Server).await?;
        if let Some(view) = found.iter().find(|object| !is_known(object)) {
            let (name, shard) = (&moved.name, &conn.shard);
            return Ok(Some(format!(
                "the {view} on {shard} reads {name}, and the cluster does not know it: drop it, and \
                 create it again through the proxy"
            )));
        }
    }
    Ok(None)
}

async fn estimate(
    servers: &Servers,
    table: &MovingTable,
    obstacles: &mut Vec<String>,
) -> Result<Estimate, Trouble> {
    let (name, mut rows, mut bytes) = (&table.name, 0, 0);
    for source in &table.sources {
        let mut conn = servers.plain(*source).await?;
        if let Some(size) = of_table(&mut conn, name).await? {
            (rows, bytes) = (rows + size.rows, bytes + size.bytes);
            let engine = size.engine;
            if !engine.eq_ignore_ascii_case("innodb") {
                obstacles.push(format!("{name} has the engine {engine}: use InnoDB"));
            }
        }
    }
    if let Some(model) = table.sources.first().or(table.holders.first()) {
        let mut conn = servers.plain(*model).await?;
        let create = definition(&mut conn, table).await?;
        let flavor = Flavor::from_version(&conn.version);
        obstacles.extend(beyond_copies(&create, flavor).map(|why| format!("{name} {why}")));
    }
    // A shard that is drained gets an empty copy, for which a full disk has room.
    let gets_rows = |shard: &&ShardId| match &table.to {
        Placement::Sharded(to) => to.shards().contains(shard),
        Placement::Single(to) | Placement::View(to) => to == *shard,
        Placement::Reference => true,
    };
    let receivers: Vec<_> = table.targets.iter().filter(gets_rows).collect();
    let each_bytes = match table.to {
        Placement::Reference => bytes,
        _ => bytes / receivers.len().max(1) as u64,
    };
    let shards = table.targets.iter().map(|s| servers.name(*s));
    Ok(Estimate {
        table: name.to_string(),
        shards: shards.collect(),
        rows,
        bytes,
        shares: receivers
            .iter()
            .map(|s| (servers.name(**s), each_bytes))
            .collect(),
    })
}

/// Notes the settings of a shard's server, and what its account lacks for these tables.
async fn of_server(
    (servers, shard): (&Servers, ShardId),
    tables: &[Moved],
    out: &mut Examined,
) -> Result<(), Trouble> {
    let mut conn = servers.plain(shard).await?;
    out.obstacles.extend(settings::wrong(&mut conn).await?);
    let user = servers.login(shard)?.user;
    let names: Vec<_> = tables.iter().map(|t| &t.name).collect();
    let lacking = privileges::lacking(&mut conn, &user, &names).await?;
    out.obstacles.extend(lacking);
    match settings::filtered(&mut conn, &names).await {
        // The list has the privilege that is missing.
        Err(e) if e.is_refusal() => out.obstacles.push(e.to_string()),
        found => out.obstacles.extend(found?),
    }
    if let Some(seconds) = settings::log_retention_s(&mut conn).await? {
        out.log_retention_s.insert(servers.name(shard), seconds);
    }
    if let Some(disk) = conn.disk_space().await? {
        out.free_bytes.insert(servers.name(shard), disk.free_bytes);
    }
    Ok(())
}

async fn of_tables(
    servers: &Servers,
    (catalog, route): (&Catalog, &Route),
    reshard: &Reshard,
    out: &mut Examined,
) -> Result<(), Trouble> {
    let beyond = beyond_reach(servers, &route.concerned(), None).await?;
    out.obstacles.extend(beyond.map(|b| b.why));
    let found = in_the_servers(servers, (catalog, route), reshard).await?;
    out.obstacles.extend(found);
    out.obstacles
        .extend(checks::in_the_way(servers, route).await?);
    for table in &route.tables {
        let estimate = estimate(servers, table, &mut out.obstacles).await?;
        out.estimates.push(estimate);
    }
    Ok(())
}

/// True for `enum('a','')` and `set('a','')`.
fn has_empty_member(data_type: &str) -> bool {
    let list = data_type.strip_prefix("enum(");
    let mut rest = list.or(data_type.strip_prefix("set(")).unwrap_or_default();
    while let Some(text) = rest.strip_prefix('\'') {
        // Two quotes inside of a text are one.
        let (mut end, bytes) = (0, text.as_bytes());
        while let Some(b) = bytes.get(end) {
            match (b, bytes.get(end + 1)) {
                (b'\'', Some(b'\'')) => end += 2,
                (b'\'', _) => break,
                _ => end += 1,
            }
        }
        if end == 0 {
            return true;
        }
        rest = text.get(end + 1..).unwrap_or_default();
        rest = rest.strip_prefix(',').unwrap_or_default();
    }
    false
}

/// `later` is the catalog after the switch.
fn of_definition(
    (catalog, later): (&Catalog, &Catalog),
    table: &Table,
    moved: &Moved,
) -> Vec<String> {
    let (name, d, mut out) = (&table.name, &table.definition, Vec::new());
    let placed = catalog.placed(moved, true);
    let is_left_alone = |p| concerned(&table.placement, p, &catalog.shard_ids()).is_empty();
    if table.is_view() || placed.as_ref().is_ok_and(is_left_alone) {
        return out;
    }
    out.extend(triggers::obstacle(name, &d.triggers));
    out.extend(triggers::used_by(catalog, name).filter(|_| moved.before != moved.after));
    let changes = placed.as_ref().ok();
    let changes = changes.and_then(|p| server_changes::check(later, name, p, d).err());
    out.extend(changes.map(|why| format!("{name}: {why}")));
    for k in &d.foreign_keys {
        let stays = |p| stays_on_one_shard(later, name, p, k);
        if placed.as_ref().is_ok_and(|p| !stays(p)) {
            out.push(crossing(name, &k.table));
        }
    }
    let lossy = |c: &&catalog::definition::Column| {
        let charset = c.collation.split('_').next().unwrap_or_default();
        LOSSY_CHARSETS.contains(&charset)
    };
    if let Some(c) = d.columns.iter().find(|c| has_empty_member(&c.data_type)) {
        out.push(format!(
            "{name}.{} has '' among the values of its ENUM or SET, which a copy would take for no \
             value or a wrong one: take it out of the list",
            c.name
        ));
    }
    if let Some(c) = d.columns.iter().find(lossy) {
        out.push(format!(
            "{name}.{} has the collation {}, whose text does not always come back the same: use utf8mb4",
            c.name, c.collation
        ));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::has_empty_member;

    #[test]
    fn a_member_without_letters() {
        for (data_type, has) in [
            ("enum('a','')", true),
            ("enum('')", true),
            ("set('a','')", true),
            ("enum('','b')", true),
            ("enum('a','''','b,''')", false),
            ("varchar(3)", false),
        ] {
            assert_eq!(has_empty_member(data_type), has, "{data_type}");
        }
    }
}
