//! The tables of a database with their relationships and possible sharding keys, derived from foreign keys,
//! column names and sizes.

use catalog::definition::Column;
use catalog::{KeyType, SameName, Table};
use schema::key::sharding_key;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Row count from which a table is worth sharding, whatever the size of the others.
const LARGE_ROWS: u64 = 100_000;
/// Row count below which a table is never worth sharding for its own sake.
const SMALL_ROWS: u64 = 500;
/// Between these counts, a table is large if the largest one has at most this many times its rows.
const LARGEST_RATIO: u64 = 100;
/// Fewer key values than this cannot be spread evenly.
const KEY_VALUES_MIN: u64 = 16;
/// Limit on the references followed from one column, which may form a cycle.
const DEPTH_MAX: usize = 8;
/// Singular nouns that end the names of tables with a short, fixed list of values.
const LOOKUP_NOUNS: [&str; 16] = [
    "category",
    "config",
    "country",
    "currency",
    "kind",
    "language",
    "locale",
    "migration",
    "permission",
    "plan",
    "region",
    "role",
    "setting",
    "state",
    "status",
    "type",
];

/// What the values of a key column identify. Tables that are sharded by one entity form a table group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Entity {
    /// A column, by table position and lower-case name, that references no other.
    Column(usize, String),
    /// Something without a table of its own, by the lower-case name of its columns, such as `tenant_id`.
    Name(String),
}

/// A column that could be its table's sharding key.
#[derive(Debug, Clone)]
pub(super) struct KeyCandidate {
    pub column: String,
    pub entity: Entity,
}

/// A table and its relationships. Other tables are given by their position in the graph.
#[derive(Debug)]
pub(super) struct TableNode {
    pub table: Arc<Table>,
    pub rows: u64,
    pub is_large: bool,
    /// Columns of the primary key first.
    pub candidates: Vec<KeyCandidate>,
    /// The other tables that foreign keys reference.
    pub declared_parents: BTreeSet<usize>,
    /// The other tables that foreign keys or column names reference.
    pub parents: BTreeSet<usize>,
    /// The tables that have this one among their `parents`.
    pub children: Vec<usize>,
}

impl TableNode {
    /// Returns the position of the first candidate that identifies `entity`.
    pub(super) fn candidate_for(&self, entity: &Entity) -> Option<usize> {
        self.candidates.iter().position(|c| c.entity == *entity)
    }
}

/// The base tables of a database, ordered by name.
#[derive(Debug)]
pub(super) struct SchemaGraph {
    pub tables: Vec<TableNode>,
    /// False if all tables are nearly empty, so that only names and relationships tell which will grow.
    pub has_sizes: bool,
    /// The entities that are fit to shard by, with the tables that have a column for them.
    pub entities: BTreeMap<Entity, Vec<usize>>,
}

impl SchemaGraph {
    /// Builds the graph of tables with their estimated row counts.
    pub(super) fn of(sized: &[(Arc<Table>, u64)]) -> SchemaGraph {
        let tables: Vec<&Table> = sized.iter().map(|(table, _)| &**table).collect();
        let largest = sized.iter().map(|(_, rows)| *rows).max().unwrap_or(0);
        let references = References::of(&tables);
        let node = |(at, (table, rows)): (usize, &(Arc<Table>, u64))| {
            let keys = table.definition.foreign_keys.iter();
            let declared = keys.filter_map(|k| tables.iter().position(|t| t.name == k.table));
            let declared_parents: BTreeSet<usize> = declared.filter(|p| *p != at).collect();
            let named = references.0[at].values().map(|(parent, _)| *parent);
            TableNode {
                table: table.clone(),
                rows: *rows,
                is_large: *rows >= LARGE_ROWS || *rows >= SMALL_ROWS.max(largest / LARGEST_RATIO),
                candidates: references.candidates(&tables, at),
                parents: named.chain(declared_parents.iter().copied()).collect(),
                declared_parents,
                children: Vec::new(),
            }
        };
        let mut graph = SchemaGraph {
            tables: sized.iter().enumerate().map(node).collect(),
            has_sizes: largest >= SMALL_ROWS,
            entities: BTreeMap::new(),
        };
        for child in 0..graph.tables.len() {
            for parent in graph.tables[child].parents.clone() {
                graph.tables[parent].children.push(child);
            }
        }
        if !graph.has_sizes {
            graph.guess_large_tables();
        }
        graph.entities = graph.fit_entities();
        graph
    }

    fn guess_large_tables(&mut self) {
        for node in &mut self.tables {
            let is_shared = |c: &KeyCandidate| matches!(c.entity, Entity::Name(_));
            let is_related = !node.children.is_empty()
                || !node.parents.is_empty()
                || node.candidates.iter().any(is_shared);
            node.is_large = is_related && !is_lookup_table(&node.table);
        }
    }

    fn fit_entities(&self) -> BTreeMap<Entity, Vec<usize>> {
        let mut all: BTreeMap<Entity, Vec<usize>> = BTreeMap::new();
        for (at, node) in self.tables.iter().enumerate() {
            for candidate in &node.candidates {
                let members = all.entry(candidate.entity.clone()).or_default();
                if members.last() != Some(&at) {
                    members.push(at);
                }
            }
        }
        let large = self.tables.iter().filter(|t| t.is_large).count();
        all.retain(|entity, members| {
            // A tenant is known by its column in most large tables.
            let covered = members.iter().filter(|m| self.tables[**m].is_large).count();
            let is_tenant = covered >= 2 && 2 * covered >= large;
            match entity {
                Entity::Name(name) => is_tenant && !is_lookup_name(stem(name).unwrap_or(name)),
                Entity::Column(root, _) => {
                    let root = &self.tables[*root];
                    let has_values = !self.has_sizes || root.rows >= KEY_VALUES_MIN;
                    root.is_large || is_tenant && has_values && !is_lookup_table(&root.table)
                }
            }
        });
        all
    }

    /// Counts the tables that reference a table, directly or through others.
    pub(super) fn descendants(&self, root: usize) -> usize {
        let mut found = BTreeSet::from([root]);
        let mut pending = vec![root];
        while let Some(parent) = pending.pop() {
            let children = self.tables[parent].children.iter().copied();
            pending.extend(children.filter(|child| found.insert(*child)));
        }
        found.len() - 1
    }
}

/// For each table, the column of another table that each of its columns references. Names are in lower case.
struct References(Vec<BTreeMap<String, (usize, String)>>);

impl References {
    fn of(tables: &[&Table]) -> References {
        let names = Vec::from_iter(tables.iter().map(|t| t.name.table.to_lowercase()));
        let of_table = |(at, table): (usize, &&Table)| {
            let mut found = BTreeMap::new();
            for column in &table.definition.columns {
                let parent = declared(tables, table, column)
                    .or_else(|| named(tables, &names, table, column))
                    .filter(|(parent, _)| *parent != at);
                found.extend(parent.map(|parent| (column.name.to_lowercase(), parent)));
            }
            found
        };
        References(tables.iter().enumerate().map(of_table).collect())
    }

    fn candidates(&self, tables: &[&Table], at: usize) -> Vec<KeyCandidate> {
        let table = tables[at];
        let candidate = |column: &Column| {
            let mut root = (at, column.name.to_lowercase());
            for _ in 0..DEPTH_MAX {
                let Some(next) = self.0[root.0].get(&root.1) else {
                    break;
                };
                root = next.clone();
            }
            let own = own_key(tables[root.0]).filter(|own| own.name.is_name(&root.1));
            let identifies_rows =
                |c: &Column| c.auto_increment || primary_key(tables[root.0]).len() == 1;
            let entity = if stem(&root.1).is_some() && !own.is_some_and(identifies_rows) {
                Entity::Name(root.1)
            } else if own.is_some() || root.0 != at {
                Entity::Column(root.0, root.1)
            } else {
                return None;
            };
            let column = column.name.clone();
            Some(KeyCandidate { column, entity })
        };
        // Rows without a value would all go to one shard.
        let columns = table.definition.columns.iter();
        let usable = columns.filter(|c| !c.nullable && key_type(table, &c.name).is_some());
        let mut all: Vec<_> = usable.filter_map(candidate).collect();
        let place = |c: &KeyCandidate| primary_key(table).iter().position(|p| p.is_name(&c.column));
        all.sort_by_key(|c| place(c).unwrap_or(usize::MAX));
        all
    }
}

fn primary_key(table: &Table) -> &[String] {
    let mut keys = table.definition.unique_keys.iter();
    let primary = keys.find(|k| k.name == "PRIMARY");
    primary.map_or(&[], |k| &k.columns)
}

/// Returns the column that best identifies a table's rows.
fn own_key(table: &Table) -> Option<&Column> {
    let definition = &table.definition;
    let mut columns = primary_key(table).iter();
    let first = columns.find(|c| key_type(table, c).is_some());
    let generated = definition.columns.iter().find(|c| c.auto_increment);
    generated.or_else(|| definition.column(first?))
}

fn key_type(table: &Table, column: &str) -> Option<KeyType> {
    let key = sharding_key(&table.definition, &[column.to_string()]).ok()?;
    Some(key.first()?.kind.widest())
}

/// Follows a foreign key of `column`.
fn declared(tables: &[&Table], table: &Table, column: &Column) -> Option<(usize, String)> {
    let mut keys = table
        .definition
        .foreign_keys
        .iter()
        .chain(&table.options.unenforced_keys);
    keys.find_map(|key| {
        let at = key.columns.iter().position(|c| c.is_name(&column.name))?;
        let parent = tables.iter().position(|t| t.name == key.table)?;
        (key.table != table.name).then_some((parent, key.referred.get(at)?.to_lowercase()))
    })
}

/// Finds the table that a column is named after, as in `user_id`, `owner_user_id`, `repo_id` or `rev_page`.
fn named(
    tables: &[&Table],
    names: &[String],
    table: &Table,
    column: &Column,
) -> Option<(usize, String)> {
    let name = column.name.to_lowercase();
    let kind = key_type(table, &column.name)?;
    let whole = stem(&name).or(matches!(kind, KeyType::Integer { .. }).then_some(name.as_str()))?;
    let tails = whole.match_indices('_').map(|(at, _)| &whole[at + 1..]);
    let mut nouns = std::iter::once(whole).chain(tails);
    let exact = nouns.find_map(|noun| names.iter().position(|t| is_form_of(t, noun)));
    let abbreviated = || {
        let is_longer = |t: &&String| {
            t.strip_prefix(whole)
                .is_some_and(|rest| !rest.contains('_'))
        };
        let mut found = names.iter().enumerate().filter(|(_, t)| is_longer(t));
        let only = found.next().filter(|_| found.next().is_none());
        let is_id = stem(&name).is_some_and(|stem| stem.len() >= 4);
        only.map(|(at, _)| at).filter(|_| is_id)
    };
    let parent = exact.or_else(abbreviated)?;
    let [id] = primary_key(tables[parent]) else {
        return None;
    };
    (key_type(tables[parent], id) == Some(kind)).then(|| (parent, id.to_lowercase()))
}

/// Returns `user` for `user_id` and `userid`.
fn stem(column: &str) -> Option<&str> {
    let stem = column.strip_suffix("id")?;
    // Words such as `paid`, `uuid` and `valid` are not ids.
    let joined = Some(stem).filter(|s| s.len() >= 4);
    stem.strip_suffix('_').or(joined)
}

/// True if `name` is the singular or plural of `noun`.
fn is_form_of(name: &str, noun: &str) -> bool {
    let is_ies = |root| name.strip_suffix("ies") == Some(root);
    matches!(name.strip_prefix(noun), Some("" | "s" | "es"))
        || noun.strip_suffix('y').is_some_and(is_ies)
}

fn is_lookup_name(name: &str) -> bool {
    let last = name.rsplit('_').next().unwrap_or(name);
    LOOKUP_NOUNS.iter().any(|noun| is_form_of(last, noun))
}

/// True if a table's name or key suggests a short list of values.
fn is_lookup_table(table: &Table) -> bool {
    let is_narrow = |c: &Column| {
        let narrow = ["tinyint", "smallint", "char(1)", "char(2)", "char(3)"];
        narrow.iter().any(|t| c.data_type.starts_with(t))
    };
    is_lookup_name(&table.name.table.to_lowercase())
        || primary_key(table).len() == 1 && own_key(table).is_some_and(is_narrow)
}
