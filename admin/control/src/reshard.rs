//! Redistributions that a DBA orders: from what is wanted to the tables and their new placements.

mod across;
pub(crate) mod advice;
mod forecast;
mod part;
mod referred;
mod views;
mod weighed;

use crate::Cluster;
use across::Across;
use admin_types::reshard::{GuestChoices, ReshardWhat, TableRule};
use catalog::reshard::{Goal, Moved, NewReshard, ReshardLimits};
use catalog::{
    Answer, Catalog, Change, Command, Function, GroupId, JobId, Placement, Rejected, ShardId,
    Sharding, State, Table,
};
use meta_client::MetaError;
use part::{key_values, with_partition_on};
use rebalance::advice::{PartitionWeights, spread};
use rebalance::examine::{Examined, examine};
use rebalance::one_key::{with_key_on, with_slots_on};
use rebalance::rehearse::{Rehearsal, rehearse};
use referred::with_referred;
use schema::{key, rule};
use sql::Flavor;
use sql::shard_by::{Rule, ShardBy};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use views::with_views;
use weighed::{Weighed, evened_out, size_notes, weighed};

/// What is wanted, and by whom.
pub(crate) struct Wanted {
    pub what: ReshardWhat,
    /// Tables and their rules, where they are given.
    pub rules: Vec<(Rule, TableRule)>,
    pub guests: GuestChoices,
    pub auto: bool,
    pub limits: ReshardLimits,
    pub who: String,
    /// Only look.
    pub dry_run: bool,
    /// The catalog must be at this epoch still when the servers have been examined.
    pub expected_epoch: Option<u64>,
}

fn refused(why: impl Into<String>) -> MetaError {
    Rejected::Invalid(why.into()).into()
}

/// Starts a redistribution for each table group that is concerned, or says what each would do.
pub(crate) async fn start(
    cluster: &Cluster,
    wanted: Wanted,
) -> Result<(Answer, Vec<String>), MetaError> {
    let catalog = cluster.catalog();
    let state = cluster.meta.state().await?;
    check_versions(&state)?;
    check_move_database(&catalog)?;
    let flavor = cluster.flavor();
    let weighed = weighed(cluster, &catalog, &wanted.what).await?;
    let crossing = crossing(&catalog, &wanted).map_err(refused)?;
    let across = Across::ask(cluster, &catalog, crossing, &wanted.guests).await;
    let across = across.map_err(refused)?;
    let jobs = jobs(&across.catalog, flavor, (&wanted, &weighed));
    let jobs = across.entered_into(jobs).map_err(refused)?;
    if jobs.is_empty() {
        return Err(refused(
            "there is nothing to move: every row is where it is to be",
        ));
    }
    let mut found = Vec::new();
    for job in &jobs {
        let examined = examine(cluster.meta.clone(), cluster.shards.clone(), job).await;
        found.push(examined.map_err(|e| refused(e.to_string()))?);
    }
    let (room, too_full) = forecast::room(&found);
    let mut notes: Vec<_> = found.iter().flat_map(described).chain(room).collect();
    let (time, too_short) = forecast::time(&found, &wanted.limits, &state.past_reshards);
    notes.extend(time.into_iter().chain(across.notes()));
    if matches!(wanted.what, ReshardWhat::Spread { by_size: true, .. }) {
        notes.extend(size_notes(&catalog, &weighed));
    }
    let obstacles = found.into_iter().flat_map(|f| f.obstacles);
    let obstacles = obstacles.chain(across.obstacles);
    let obstacles: BTreeSet<_> = obstacles.chain(too_full).chain(too_short).collect();
    if !obstacles.is_empty() {
        return Err(refused(Vec::from_iter(obstacles).join("; ")));
    }
    // All or none: the last one may be refused for what it has in common with the first.
    let mut together = Catalog::clone(&catalog);
    for job in &jobs {
        together = together.apply(&Command::StartReshard(job.clone()))?;
    }
    let mut answer = Answer::Done {
        epoch: catalog.epoch,
    };
    let mut epoch = wanted.expected_epoch;
    for job in jobs {
        if wanted.dry_run {
            break;
        }
        let change = Change::Catalog(Command::StartReshard(job.clone()));
        answer = cluster
            .meta
            .submit(&wanted.who, change, epoch.take())
            .await?;
        // It has begun, whether its number is known or not.
        let now = cluster.meta.state().await;
        let now = now.map_or_else(|_| cluster.catalog(), |state| Arc::new(state.catalog));
        let ours = now.reshards.iter().rev().find(|(_, r)| r.asked == job);
        notes.extend(ours.map(|(id, r)| format!("redistribution {}: {}", id.0, r.asked.text)));
    }
    Ok((answer, notes))
}

/// What the switch of a redistribution would meet now.
pub(crate) async fn rehearsed(cluster: &Cluster, job: JobId) -> Result<Rehearsal, MetaError> {
    let (meta, shards) = (cluster.meta.clone(), cluster.shards.clone());
    let seen = rehearse(meta, shards, &cluster.proxies.0, job).await;
    seen.map_err(|e| refused(e.to_string()))
}

/// Proxies of another version do not know that tables can be held.
fn check_versions(state: &State) -> Result<(), MetaError> {
    let own = env!("CARGO_PKG_VERSION");
    let other = state.incarnations.values().find(|i| i.version != own);
    match other {
        None => Ok(()),
        Some(i) => Err(refused(format!(
            "proxy {} runs version {}, and this one {own}: upgrade it first",
            i.name, i.version
        ))),
    }
}

/// Earlier versions let clients make it. They could read and drop the copies of all tables there.
fn check_move_database(catalog: &Catalog) -> Result<(), MetaError> {
    match catalog.databases.contains_key(rebalance::MOVE_DATABASE) {
        false => Ok(()),
        true => Err(refused(format!(
            "clients have a database {}, and redistributions need that name: end all of them and their \
             ways back, take the tables out of it, and drop it",
            rebalance::MOVE_DATABASE
        ))),
    }
}

fn described(found: &Examined) -> Vec<String> {
    let one = |e: &rebalance::examine::Estimate| {
        let (mib, on) = (e.bytes >> 20, e.shards.join(", "));
        format!(
            "{}: about {} rows, {mib} MiB, are copied anew on {on}",
            e.table, e.rows
        )
    };
    found
        .estimates
        .iter()
        .filter(|e| !e.shards.is_empty())
        .map(one)
        .collect()
}

fn jobs(
    catalog: &Catalog,
    flavor: Flavor,
    (wanted, weighed): (&Wanted, &[Weighed]),
) -> Result<Vec<NewReshard>, String> {
    if let ReshardWhat::Remove { shard } = &wanted.what {
        let leaving = catalog.leaving(shard).map_err(|e| e.to_string())?;
        return Ok(vec![NewReshard {
            limits: wanted.limits.clone(),
            ..leaving
        }]);
    }
    let tables = match &wanted.what {
        ReshardWhat::Spread { .. } => evened_out(catalog, weighed)?,
        ReshardWhat::Drain { shards } => drained(catalog, shards)?,
        ReshardWhat::Remove { .. } => Vec::new(),
        ReshardWhat::Move {
            table,
            partition,
            shard,
        } => {
            let change = |f: &Function, to| with_partition_on(f, partition, to);
            let what = format!("partition {partition}");
            vec![one_part(catalog, (table, &what), shard, change)?]
        }
        ReshardWhat::Slots {
            table,
            first,
            last,
            shard,
        } => {
            let change = |f: &Function, to| with_slots_on(f, *first..=*last, to);
            let what = format!("slots {first}-{last}");
            vec![one_part(catalog, (table, &what), shard, change)?]
        }
        ReshardWhat::Key { table, key, shard } => vec![one_key(catalog, (table, key), shard)?],
        ReshardWhat::Rules { .. } => vec![by_rules(catalog, &wanted.rules)?],
    };
    let jobs = tables.into_iter().filter(|(_, moved)| !moved.is_empty());
    let jobs = with_referred(catalog, jobs.collect()).into_iter();
    let job = |(text, moved)| {
        Ok(NewReshard {
            text,
            tables: with_views(catalog, flavor, moved)?,
            joins: Vec::new(),
            leaves: Vec::new(),
            goal: if wanted.auto {
                Goal::Switched
            } else {
                Goal::Ready
            },
            limits: wanted.limits.clone(),
        })
    };
    jobs.map(job).collect()
}

/// Tables that are to leave a guest, and those that are to go to one, each with that guest.
fn crossing(
    catalog: &Catalog,
    wanted: &Wanted,
) -> Result<Vec<(Arc<Table>, Option<ShardId>)>, String> {
    let mut out = Vec::new();
    if let ReshardWhat::Drain { shards } = &wanted.what {
        let is_drained = |t: &&Arc<Table>| {
            let guest = catalog.guest_of(&t.placement);
            guest.is_some_and(|g| shards.contains(&g.name))
        };
        let tables = catalog.tables.values().filter(is_drained);
        out.extend(tables.map(|t| (t.clone(), None)));
    }
    for (rule, asked) in &wanted.rules {
        let table = table_named(catalog, &asked.table)?;
        // The last rule of a table counts.
        out.retain(|(known, _)| known.name != table.name);
        let to = rule::guest_named(catalog, &rule.by).map(|g| g.id);
        if to != catalog.guest_of(&table.placement).map(|g| g.id) && !table.is_view() {
            out.push((table, to));
        }
    }
    Ok(out)
}

fn shard_id(catalog: &Catalog, name: &str) -> Result<ShardId, String> {
    let unknown = || rule::unknown_shard(catalog, name).to_string();
    Ok(catalog.shard_named(name).ok_or_else(unknown)?.id)
}

/// The table group of `table` with `what` on another shard.
fn one_part(
    catalog: &Catalog,
    (table, what): (&str, &str),
    shard: &str,
    change: impl Fn(&Function, ShardId) -> Result<Function, String>,
) -> Result<(String, Vec<Moved>), String> {
    let to = shard_id(catalog, shard)?;
    let groups = groups(catalog, Some(table))?;
    let tables = groups.into_values().next().unwrap_or_default();
    let moved = by_function(&tables, |f| change(f, to))?;
    Ok((
        format!("move {what} of {} to {shard}", names(&tables)),
        moved,
    ))
}

/// The table group of `table` with one key on another shard.
fn one_key(
    catalog: &Catalog,
    (table, key): (&str, &str),
    shard: &str,
) -> Result<(String, Vec<Moved>), String> {
    let to = shard_id(catalog, shard)?;
    let groups = groups(catalog, Some(table))?;
    let tables = groups.into_values().next().unwrap_or_default();
    let sharding = tables.iter().find_map(|t| t.sharding());
    let sharding = sharding.ok_or_else(|| format!("{table} is not sharded"))?;
    let (function, note) = with_key_on(sharding, &key_values(sharding, key), to)?;
    let moved = by_function(&tables, |_| Ok(function.clone()))?;
    let text = format!("move key {key} of {} to {shard}{note}", names(&tables));
    Ok((text, moved))
}

fn names(tables: &[Arc<Table>]) -> String {
    let names = tables.iter().filter(|t| !t.is_view());
    let names: Vec<_> = names.map(|t| t.name.to_string()).collect();
    names.join(", ")
}

fn enabled(catalog: &Catalog, except: &[ShardId]) -> Vec<ShardId> {
    let all = catalog.shards.values();
    let all = all.filter(|s| !s.disabled && !except.contains(&s.id));
    all.map(|s| s.id).collect()
}

/// The table of DATABASE.TABLE; either part may have dots.
fn table_named(catalog: &Catalog, name: &str) -> Result<Arc<Table>, String> {
    let ways = name.match_indices('.').map(|(at, _)| name.split_at(at));
    let mut found = ways.filter_map(|(database, table)| catalog.table(database, &table[1..]));
    match (found.next(), found.next()) {
        (Some(one), None) => Ok(one.clone()),
        (Some(_), Some(_)) => Err(format!("{name} can mean two tables: rename one")),
        (None, _) if !name.contains('.') => Err(format!("{name} is not DATABASE.TABLE")),
        (None, _) => Err(format!("there is no table {name}")),
    }
}

/// Tables by their group: that of one table, or every one.
fn groups(
    catalog: &Catalog,
    of: Option<&str>,
) -> Result<BTreeMap<GroupId, Vec<Arc<Table>>>, String> {
    let only = match of {
        None => None,
        Some(name) => {
            let table = table_named(catalog, name)?;
            let sharding = table.sharding();
            Some(
                sharding
                    .ok_or_else(|| format!("{name} is not sharded"))?
                    .group
                    .id,
            )
        }
    };
    let mut out: BTreeMap<GroupId, Vec<Arc<Table>>> = BTreeMap::new();
    for table in catalog.tables.values() {
        if let Some(s) = table.sharding()
            && only.is_none_or(|id| id == s.group.id)
        {
            out.entry(s.group.id).or_default().push(table.clone());
        }
    }
    // Views alone have no rows to move.
    out.retain(|_, tables| tables.iter().any(|t| !t.is_view()));
    Ok(out)
}

/// The tables of a group with another function; none if it would be the same.
fn by_function(
    tables: &[Arc<Table>],
    change: impl Fn(&Function) -> Result<Function, String>,
) -> Result<Vec<Moved>, String> {
    let mut out = Vec::new();
    for table in tables {
        let Some(sharding) = table.sharding() else {
            continue;
        };
        let before = sharding.group.function();
        let after = change(&before)?;
        if after == before {
            continue;
        }
        let sharding = Sharding::new(sharding.key.clone(), after, GroupId(0))?;
        let placement = Placement::Sharded(Box::new(sharding));
        out.push(Moved::new(table, placement, table.auto_increment.clone()));
    }
    Ok(out)
}

fn drained(catalog: &Catalog, shards: &[String]) -> Result<Vec<(String, Vec<Moved>)>, String> {
    let guest = |name: &str| catalog.guest_named(name).map(|g| Ok(g.id));
    let from = shards.iter();
    let from = from.map(|name| guest(name).unwrap_or_else(|| shard_id(catalog, name)));
    let from = from.collect::<Result<Vec<_>, _>>()?;
    let (others, shards) = (enabled(catalog, &from), shards.join(", "));
    let to = *others.first().ok_or("no other shard takes rows")?;
    let mut out = Vec::new();
    let is_drained = |shard: &ShardId| from.contains(shard);
    for tables in groups(catalog, None)?.into_values() {
        let uses = |t: &Arc<Table>| {
            t.sharding()
                .is_some_and(|s| s.shards().iter().any(is_drained))
        };
        if !tables.iter().any(uses) {
            continue;
        }
        let moved = by_function(&tables, |f| spread(f, &others, &PartitionWeights::new()))?;
        out.push((format!("drain {shards}: {}", names(&tables)), moved));
    }
    // Single tables stay together: statements join them.
    let single = catalog.tables.values();
    let single = single.filter(|t| matches!(&t.placement, Placement::Single(s) if is_drained(s)));
    let single: Vec<Moved> = single
        .map(|t| Moved::new(t, Placement::Single(to), t.auto_increment.clone()))
        .collect();
    out.push((format!("drain {shards}: single tables"), single));
    Ok(out)
}

/// Each rule is read as if those before it were in force.
fn by_rules(
    catalog: &Catalog,
    rules: &[(Rule, TableRule)],
) -> Result<(String, Vec<Moved>), String> {
    let (mut now, mut all) = (catalog.clone(), Vec::<Moved>::new());
    for (rule, asked) in rules {
        let mut moved = by_rule(&now, &*table_named(&now, &asked.table)?, rule)?;
        now = now.rearranged(&moved)?;
        for one in &mut moved {
            if let Some(known) = catalog.tables.get(&one.name) {
                one.before = Moved::new(known, known.placement.clone(), None).before;
            }
        }
        all.retain(|m| !moved.iter().any(|new| new.name == m.name));
        all.extend(moved);
    }
    let text = rules.iter();
    let text = text.map(|(_, r)| format!("{}: SHARD BY {}", r.table, r.clause));
    Ok((text.collect::<Vec<_>>().join("; "), all))
}

fn by_rule(catalog: &Catalog, table: &Table, rule: &Rule) -> Result<Vec<Moved>, String> {
    if rule::guest_named(catalog, &rule.by).is_none() {
        rule::check_shard_names(catalog, &rule.by).map_err(|e| e.to_string())?;
    }
    let (name, d) = (&table.name, &table.definition);
    if table.is_view() {
        return Err(format!("{name} is a view"));
    }
    let after = match &rule.by {
        ShardBy::Reference => Placement::Reference,
        ShardBy::Single { shard } => {
            let shard = shard.as_ref().and_then(|s| catalog.server_named(s));
            let home = catalog.default_shard(Some(&name.database));
            let shard = shard.map(|s| s.id).or(home);
            Placement::Single(shard.ok_or("there is no shard")?)
        }
        _ => rule::placement(catalog, Some(&name.database), rule, d)?,
    };
    if let Placement::Sharded(s) = &after {
        // Its ids are unique already, and go on to be.
        let ids = key::auto_increment(d).map(|a| a.column);
        key::check_unique_keys(d, &s.key, ids.as_deref())?;
    }
    let others = of_same_group(catalog, table);
    if let (Placement::Sharded(new), Some(old)) = (&after, table.sharding())
        && new.key == old.key
        && new.group.kind() == old.group.kind()
    {
        // The group keeps its key: its tables go together.
        let function = new.group.function();
        return by_function(&others, |_| Ok(function.clone()));
    }
    let auto_increment = match after {
        Placement::Single(_) => None,
        _ => key::auto_increment(d),
    };
    let is_there = match (&table.placement, &after) {
        (Placement::Sharded(now), Placement::Sharded(then)) => {
            now.key == then.key && now.is_placed_like(then)
        }
        (now, then) => now == then,
    };
    Ok(match is_there {
        true => Vec::new(),
        false => vec![Moved::new(table, after, auto_increment)],
    })
}

fn of_same_group(catalog: &Catalog, table: &Table) -> Vec<Arc<Table>> {
    let group = |t: &Table| t.sharding().map(|s| s.group.id);
    let all = catalog.tables.values();
    all.filter(|t| group(t) == group(table)).cloned().collect()
}
