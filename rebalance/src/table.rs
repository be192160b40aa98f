//! The tables of a job, in the direction in which rows are copied now.

use crate::cascade::{self, Cascade};
use crate::fingerprint::{Crossing, computed, fingerprint, selected};
use crate::foreign;
use crate::key::PrimaryKey;
use crate::moves::{concerned, shards_with};
use crate::names::{Copy, quoted};
use catalog::SameName;
use catalog::definition::{ForeignKey, TableDefinition, Trigger, UniqueKey};
use catalog::reshard::Moved;
use catalog::{Catalog, JobId, Placement, Reshard, ShardId, TableId, TableName};
use router::views::Views;
use sql::ident::quote_name;
use std::collections::{BTreeMap, BTreeSet};

/// A table whose rows are copied.
#[derive(Debug, Clone)]
pub(crate) struct MovingTable {
    /// Its name, under which one copy serves.
    pub name: TableName,
    pub id: TableId,
    /// The views that show it.
    pub views: Vec<TableName>,
    pub key: PrimaryKey,
    /// The columns that are stored, quoted, with commas.
    pub columns: String,
    /// The select list that reads them to be copied.
    pub selected: String,
    /// See [`fingerprint`].
    pub fingerprint: String,
    /// The stored generated columns, which the next copy computes anew.
    pub computed: Vec<String>,
    /// Rows of two shards may be equal in a unique key other than the primary one.
    has_loose_key: bool,
    /// Its next copy is on the other kind of server.
    pub crossing: Option<Crossing>,
    /// Where the columns of the sharding key stand among them.
    pub sharding_columns: Vec<usize>,
    /// Where rows go.
    pub to: Placement,
    /// Shards that have the serving copy and are concerned.
    pub holders: Vec<ShardId>,
    /// Those of them that rows are read from.
    pub sources: Vec<ShardId>,
    /// Shards that get the next copy.
    pub targets: Vec<ShardId>,
    /// The serving copies stay where they are.
    pub stays: bool,
    /// What the serving copy has, and the others do not.
    pub foreign_keys: Vec<ForeignKey>,
    /// The same.
    pub triggers: Vec<Trigger>,
    /// Rows of others that the server changes with its own.
    pub cascades: Vec<Cascade>,
    /// A row may go to another shard and keep its primary key.
    pub wanders: bool,
    /// The serving copy, once it is renamed away.
    pub away: TableName,
    /// The next copy, until it serves.
    pub next: TableName,
}

/// What a job copies, and from where to where.
#[derive(Debug, Clone)]
pub(crate) struct Route {
    /// The copy that serves.
    pub serving: Copy,
    pub tables: Vec<MovingTable>,
    /// Every table whose statements wait during the switch, by the shards that have it: those that stay, but
    /// are referred to, among them.
    pub held: BTreeMap<ShardId, Vec<TableName>>,
}

impl Route {
    /// Of a job as it is: from the copy that serves to the other one.
    pub(crate) fn of(catalog: &Catalog, job: JobId, reshard: &Reshard) -> Result<Route, String> {
        let serving = match reshard.phase.is_switched() {
            true => Copy::New,
            false => Copy::Old,
        };
        if !reshard.asked.leaves.is_empty() {
            // Every row is where it is to be.
            return Ok(Route {
                serving,
                tables: Vec::new(),
                held: BTreeMap::new(),
            });
        }
        // Views show the rows of whatever has the name.
        let is_view = |t: &&Moved| catalog.tables.get(&t.name).is_some_and(|t| t.is_view());
        let tables = reshard.asked.tables.iter().filter(|t| !is_view(t));
        let joins = &reshard.asked.joins[..];
        let held = by_shard(catalog, tables.clone());
        let tables = tables.filter(|t| !joins.is_empty() || t.before != t.after);
        let tables = tables.map(|t| table(catalog, job, t, (serving, joins)));
        let mut tables = tables.collect::<Result<Vec<_>, _>>()?;
        let views = Views::of(catalog);
        for table in &mut tables {
            table
                .views
                .extend(views.over(std::slice::from_ref(&table.name)));
        }
        cascade::note(catalog, &mut tables)?;
        foreign::check(catalog, &tables)?;
        Ok(Route {
            serving,
            tables,
            held,
        })
    }

    fn shards(&self, of: impl Fn(&MovingTable) -> &Vec<ShardId>) -> Vec<ShardId> {
        let all: BTreeSet<_> = self.tables.iter().flat_map(|t| of(t).clone()).collect();
        all.into_iter().collect()
    }

    /// The same without the shards.
    pub(crate) fn held(&self) -> Vec<TableName> {
        let all: BTreeSet<_> = self.held.values().flatten().collect();
        all.into_iter().cloned().collect()
    }

    /// LOCK TABLES of what a shard has of them.
    pub(crate) fn locks_on(&self, shard: ShardId) -> Option<String> {
        let all = self.held.get(&shard)?.iter();
        let all: Vec<_> = all.map(|name| format!("{} WRITE", quoted(name))).collect();
        Some(format!("LOCK TABLES {}", all.join(", ")))
    }

    /// Shards that rows are read from.
    pub(crate) fn sources(&self) -> Vec<ShardId> {
        self.shards(|t| &t.sources)
    }

    /// Shards where a table changes its copy.
    pub(crate) fn concerned(&self) -> Vec<ShardId> {
        let mut all = self.shards(|t| &t.holders);
        all.extend(self.sources());
        all.extend(self.shards(|t| &t.targets));
        all.sort_unstable();
        all.dedup();
        all
    }
}

/// Tables by the shards that have them now.
fn by_shard<'m>(
    catalog: &Catalog,
    tables: impl Iterator<Item = &'m Moved>,
) -> BTreeMap<ShardId, Vec<TableName>> {
    let mut out: BTreeMap<ShardId, Vec<TableName>> = BTreeMap::new();
    for table in tables.filter_map(|t| catalog.tables.get(&t.name)) {
        for shard in shards_with(&table.placement, &catalog.shard_ids()) {
            out.entry(shard).or_default().push(table.name.clone());
        }
    }
    out
}

/// Shards that have the table.
fn holders(
    catalog: &Catalog,
    placement: &Placement,
    concerned: &BTreeSet<ShardId>,
) -> Vec<ShardId> {
    let has = |s: &&ShardId| match placement {
        Placement::Single(own) | Placement::View(own) => *s == own,
        Placement::Reference | Placement::Sharded(_) => !catalog.guests.contains_key(s),
    };
    concerned.iter().filter(has).copied().collect()
}

/// What places a row is in its primary key.
fn is_in_primary_key(placement: &Placement, definition: &TableDefinition) -> bool {
    let primary = definition.unique_keys.iter().find(|k| k.name == "PRIMARY");
    match placement {
        Placement::Sharded(s) => primary.is_some_and(|p| p.has_all(&s.key)),
        _ => true,
    }
}

/// A unique key that no shard can enforce: ids that clients give themselves may be there twice.
fn has_loose_key(placement: &Placement, definition: &TableDefinition) -> bool {
    let Placement::Sharded(s) = placement else {
        return false;
    };
    let is_loose = |k: &UniqueKey| k.name != "PRIMARY" && !k.has_all(&s.key);
    definition.unique_keys.iter().any(is_loose)
}

/// Those of the holders that rows are read from.
fn sources(placement: &Placement, holders: &[ShardId]) -> Vec<ShardId> {
    let holders = holders.iter().copied();
    match placement {
        Placement::Sharded(s) => holders.filter(|h| s.shards().contains(h)).collect(),
        // They all have the same rows.
        _ => holders.take(1).collect(),
    }
}

fn table(
    catalog: &Catalog,
    job: JobId,
    moved: &Moved,
    (serving, joins): (Copy, &[ShardId]),
) -> Result<MovingTable, String> {
    let name = &moved.name;
    let table = catalog.tables.get(name);
    let table = table.ok_or_else(|| format!("there is no table {name}"))?;
    let of = |e: String| format!("{name}: {e}");
    let is_back = serving == Copy::New;
    let from = catalog.placed(moved, is_back).map_err(of)?;
    let to = catalog.placed(moved, !is_back).map_err(of)?;
    let crossing = Crossing::of(moved, is_back);
    let all = concerned(&from, &to, &catalog.shard_ids());
    let holders_now = holders(catalog, &from, &all);
    let stays = !joins.is_empty();
    let sources = match stays {
        // The tables stay as they are; the new shards get copies of one.
        true => catalog.shards.keys().take(1).copied().collect(),
        false => sources(&from, &holders_now),
    };
    let definition = &table.definition;
    let key = PrimaryKey::of(definition).map_err(of)?;
    let stored = definition.columns.iter().filter(|c| c.generated.is_none());
    let selected = Vec::from_iter(stored.clone().map(|c| selected(c, crossing.is_some())));
    let stored: Vec<&str> = stored.map(|c| c.name.as_str()).collect();
    let sharding = match &to {
        Placement::Sharded(s) => &s.key[..],
        _ => &[],
    };
    let column = |name: &str| {
        let found = stored.iter().position(|c| c.is_name(name));
        found.ok_or_else(|| format!("{}: the column {name} is not stored", moved.name))
    };
    let sharding_columns = sharding.iter().map(|k| column(&k.name));
    let columns: Vec<_> = stored.iter().map(|c| quote_name(c)).collect();
    Ok(MovingTable {
        name: name.clone(),
        id: table.id,
        views: Vec::new(),
        key,
        columns: columns.join(", "),
        selected: selected.join(", "),
        fingerprint: fingerprint(definition, crossing.as_ref()),
        computed: computed(definition),
        has_loose_key: has_loose_key(&from, definition),
        crossing,
        sharding_columns: sharding_columns.collect::<Result<_, _>>()?,
        foreign_keys: definition.foreign_keys.clone(),
        triggers: definition.triggers.clone(),
        cascades: Vec::new(),
        wanders: !(is_in_primary_key(&from, definition) && is_in_primary_key(&to, definition)),
        targets: match stays {
            true => joins.to_vec(),
            false => holders(catalog, &to, &all),
        },
        stays,
        holders: holders_now,
        sources,
        to,
        away: serving.name(job, table.id),
        next: serving.other().name(job, table.id),
    })
}

impl MovingTable {
    /// Two rows that serve may be equal in a unique key of the next copy, where one displaces the other.
    pub(crate) fn may_collide(&self) -> bool {
        self.has_loose_key || self.crossing.as_ref().is_some_and(|c| c.may_collide)
    }

    /// Why there is no switch while the copies of this row differ.
    pub(crate) fn differs_in(&self, row: &str) -> String {
        let text = format!("the copies of {} differ in the row {row}", self.name);
        match self.computed.is_empty() {
            true => text,
            false => format!(
                "{text}; a copy computes {} anew, in UTC: a stored column that depends on the time zone \
                 or other settings of its writer has to become a plain one first",
                self.computed.join(", ")
            ),
        }
    }

    /// The next copy, as statements write it.
    pub(crate) fn next(&self) -> String {
        quoted(&self.next)
    }
}
