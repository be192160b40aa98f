//! Chooses a placement for each table: first from the schema alone, then improved for the recorded workload.
//! The choice is a pure function of its inputs.

use super::schema_graph::{Entity, SchemaGraph, TableNode};
use super::workload::{Reach, Workload};
use catalog::{Catalog, Placement, SameName, Table, TableName};
use schema::hypothetical::sharded_by;
use schema::side_effects;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The workload overrides the schema if that keeps at least one in this many executions on one shard.
const GAIN_ONE_IN: u64 = 100;
/// Limit on the passes over all alternatives.
const PASSES_MAX: usize = 3;
/// Limit on the statements planned for one database.
const PLANS_MAX: usize = 20_000;

/// The chosen placement of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Choice {
    /// The table is already a sharded or reference table, and keeps its rule.
    Current,
    /// Sharded by the key candidate at this position.
    Sharded(usize),
    Reference,
    Unsharded,
}

impl Choice {
    /// Returns the entity that a table with this placement is sharded by, if it is known.
    pub(super) fn entity(self, node: &TableNode) -> Option<&Entity> {
        let at = match self {
            Choice::Sharded(at) => at,
            Choice::Current => current_key(node)?,
            Choice::Reference | Choice::Unsharded => return None,
        };
        Some(&node.candidates.get(at)?.entity)
    }

    fn sharded(node: &TableNode, candidate: usize) -> Choice {
        if current_key(node) == Some(candidate) {
            Choice::Current
        } else {
            Choice::Sharded(candidate)
        }
    }

    /// Returns the table as it would be with this placement.
    pub(super) fn apply(self, catalog: &Catalog, node: &TableNode) -> Table {
        let table = Table::clone(&node.table);
        let placement = match self {
            Choice::Sharded(at) => {
                let column = &node.candidates[at].column;
                return sharded_by(catalog, &table, column).unwrap_or(table);
            }
            Choice::Reference => Placement::Reference,
            Choice::Unsharded if catalog.external_server_of(&table.placement).is_some() => {
                let shard = catalog.default_shard(Some(&table.name.database));
                shard.map_or_else(|| table.placement.clone(), Placement::Single)
            }
            Choice::Current | Choice::Unsharded => return table,
        };
        Table { placement, ..table }
    }
}

fn current_key(node: &TableNode) -> Option<usize> {
    let [key] = &node.table.sharding()?.key[..] else {
        return None;
    };
    let mut candidates = node.candidates.iter();
    candidates.position(|c| c.column.is_name(&key.name))
}

/// Returns a placement for each table of the graph, in its order.
pub(super) fn choose(catalog: &Catalog, graph: &SchemaGraph, workload: &Workload) -> Vec<Choice> {
    let chooser = Chooser { catalog, graph };
    let mut base = chooser.by_entities();
    let mut scorer = Scorer::new(catalog, graph, workload);
    let mut best = scorer.score(&chooser.with_related(base.clone()));
    let gain_min = (2 * workload.executions() / GAIN_ONE_IN).max(1);
    let used: BTreeSet<usize> = scorer.tables.iter().flatten().copied().collect();
    for _ in 0..PASSES_MAX {
        let before = best;
        for changes in chooser.alternatives(&base, &used) {
            let mut next = base.clone();
            changes
                .into_iter()
                .for_each(|(at, choice)| next[at] = choice);
            if next == base || scorer.cache.len() > PLANS_MAX {
                continue;
            }
            let score = scorer.score(&chooser.with_related(next.clone()));
            if score >= best + gain_min {
                base = next;
                best = score;
            }
        }
        if best == before {
            break;
        }
    }
    chooser.with_related(base)
}

/// Offers each unsharded table to `place`. Returns true if it placed any.
fn place_unsharded(
    choices: &mut [Choice],
    place: impl Fn(usize, &[Choice]) -> Option<Choice>,
) -> bool {
    let mut has_placed = false;
    for at in 0..choices.len() {
        if choices[at] == Choice::Unsharded
            && let Some(choice) = place(at, choices)
        {
            choices[at] = choice;
            has_placed = true;
        }
    }
    has_placed
}

struct Chooser<'a> {
    catalog: &'a Catalog,
    graph: &'a SchemaGraph,
}

impl Chooser<'_> {
    /// Shards the large tables, each time by the entity that keeps the most of them together.
    fn by_entities(&self) -> Vec<Choice> {
        let nodes = &self.graph.tables;
        let initial = |node: &TableNode| match node.table.placement {
            Placement::Sharded(_) | Placement::Reference => Choice::Current,
            Placement::Single(_) | Placement::View(_) => Choice::Unsharded,
        };
        let mut choices: Vec<Choice> = nodes.iter().map(initial).collect();
        let depth = |(entity, members): (&Entity, &Vec<usize>)| match entity {
            Entity::Column(root, _) => self.graph.descendants(*root),
            Entity::Name(_) => members.len(),
        };
        let depths: Vec<usize> = self.graph.entities.iter().map(depth).collect();
        loop {
            let is_open = |at: usize| nodes[at].is_large && choices[at] == Choice::Unsharded;
            let all = self.graph.entities.iter().zip(&depths);
            let open = all.filter(|((_, members), _)| members.iter().any(|m| is_open(*m)));
            let best = open.max_by_key(|((entity, members), depth)| {
                let joins =
                    |m: &&usize| is_open(**m) || choices[**m].entity(&nodes[**m]) == Some(*entity);
                (
                    members.iter().filter(joins).count(),
                    **depth,
                    Reverse(*entity),
                )
            });
            let Some(((entity, _), _)) = best else {
                break;
            };
            for (at, choice) in self.group(entity) {
                if choices[at] == Choice::Unsharded {
                    choices[at] = choice;
                }
            }
        }
        for (node, choice) in nodes.iter().zip(&mut choices) {
            if node.is_large && *choice == Choice::Unsharded {
                *choice = self.any_key(node).unwrap_or(Choice::Unsharded);
            }
        }
        choices
    }

    /// Returns the placements that shard an entity's own table and its large tables by it.
    fn group(&self, entity: &Entity) -> Vec<(usize, Choice)> {
        let member = |at: &usize| {
            let node = &self.graph.tables[*at];
            let is_root = matches!(entity, Entity::Column(root, _) if root == at);
            let choice = Choice::sharded(node, node.candidate_for(entity)?);
            (node.is_large || is_root).then_some((*at, choice))
        };
        let members = self.graph.entities.get(entity).into_iter().flatten();
        members.filter_map(member).collect()
    }

    /// Shards a table by a fit entity, or else by its first candidate, which is usually its primary key.
    fn any_key(&self, node: &TableNode) -> Option<Choice> {
        let mut candidates = node.candidates.iter();
        let fit = candidates.position(|c| self.graph.entities.contains_key(&c.entity));
        let first = node.candidates.first().map(|_| 0);
        fit.or(first).map(Choice::Sharded)
    }

    fn can_be_reference(&self, node: &TableNode) -> bool {
        let name = &node.table.name;
        let definition = &node.table.definition;
        !node.is_large
            && side_effects::check(self.catalog, name, &Placement::Reference, definition).is_ok()
    }

    /// Places the unsharded tables that are related to sharded or reference tables, so that their joins and
    /// foreign keys stay on one shard.
    fn with_related(&self, mut choices: Vec<Choice>) -> Vec<Choice> {
        // Each pass that continues has placed at least one more table.
        while place_unsharded(&mut choices, |at, now| self.with_parent(at, now))
            || place_unsharded(&mut choices, |at, now| self.everywhere(at, now))
        {}
        choices
    }

    /// Shards a table like a sharded table that it references.
    fn with_parent(&self, at: usize, choices: &[Choice]) -> Option<Choice> {
        let nodes = &self.graph.tables;
        let node = &self.graph.tables[at];
        let mut entities = node
            .parents
            .iter()
            .filter_map(|p| choices[*p].entity(&nodes[*p]));
        entities
            .find_map(|e| node.candidate_for(e))
            .map(Choice::Sharded)
    }

    /// Places a table that sharded or reference tables reference, or that has a foreign key to one.
    fn everywhere(&self, at: usize, choices: &[Choice]) -> Option<Choice> {
        let nodes = &self.graph.tables;
        let node = &self.graph.tables[at];
        let is_placed = |other: &&usize| choices[**other] != Choice::Unsharded;
        let mut children = node.children.iter().filter(is_placed).peekable();
        let is_joined = children.peek().is_some();
        let has_foreign_key = children.any(|child| nodes[*child].declared_parents.contains(&at))
            || node
                .declared_parents
                .iter()
                .any(|parent| is_placed(&parent));
        if !is_joined && !has_foreign_key {
            return None;
        }
        let is_sharded = |p: &usize| match choices[*p] {
            Choice::Current => nodes[*p].table.sharding().is_some(),
            choice => matches!(choice, Choice::Sharded(_)),
        };
        // A table that depends on a sharded table grows with it.
        if self.can_be_reference(node) && !node.declared_parents.iter().any(is_sharded) {
            Some(Choice::Reference)
        } else {
            self.any_key(node).filter(|_| has_foreign_key)
        }
    }

    /// Lists the changes to try for the `used` tables: whole groups first, because a join needs both sides.
    fn alternatives(
        &self,
        choices: &[Choice],
        used: &BTreeSet<usize>,
    ) -> Vec<Vec<(usize, Choice)>> {
        let groups = self.graph.entities.keys().map(|entity| self.group(entity));
        let groups: Vec<_> = groups
            .filter(|g| g.iter().any(|(at, _)| used.contains(at)))
            .collect();
        let singles = groups.iter().filter(|g| g.len() > 1).flatten();
        let singles = singles
            .filter(|(at, _)| used.contains(at))
            .map(|one| vec![*one]);
        let is_small = |at: &&usize| {
            choices[**at] == Choice::Unsharded && self.can_be_reference(&self.graph.tables[**at])
        };
        let references = used.iter().filter(is_small);
        let references = references.map(|at| vec![(*at, Choice::Reference)]);
        groups
            .iter()
            .cloned()
            .chain(singles)
            .chain(references)
            .collect()
    }
}

/// Rates placements with the planner.
struct Scorer<'a> {
    /// The real catalog, from which hypothetical tables are derived.
    catalog: &'a Catalog,
    graph: &'a SchemaGraph,
    workload: &'a Workload,
    /// The positions of each statement's tables.
    tables: Vec<Vec<usize>>,
    /// The catalog with the placements in `applied`.
    trial: Catalog,
    applied: Vec<Option<Choice>>,
    /// Points by statement and the placements of its tables.
    cache: BTreeMap<(usize, Vec<Choice>), u64>,
}

impl<'a> Scorer<'a> {
    fn new(catalog: &'a Catalog, graph: &'a SchemaGraph, workload: &'a Workload) -> Self {
        let position = |name: &TableName| graph.tables.iter().position(|t| t.table.name == *name);
        let statements = workload.statements.iter();
        let tables = statements.map(|s| s.tables.iter().filter_map(position).collect());
        Scorer {
            catalog,
            graph,
            workload,
            tables: tables.collect(),
            trial: catalog.clone(),
            applied: vec![None; graph.tables.len()],
            cache: BTreeMap::new(),
        }
    }

    /// Gives two points for each execution on one shard, and one if it also needs an index or a lookup.
    fn score(&mut self, choices: &[Choice]) -> u64 {
        for (at, choice) in choices.iter().enumerate() {
            if self.applied[at].replace(*choice) != Some(*choice) {
                let table = choice.apply(self.catalog, &self.graph.tables[at]);
                self.trial.insert_table(table);
            }
        }
        let mut sum = 0;
        for (n, statement) in self.workload.statements.iter().enumerate() {
            let key = (n, self.tables[n].iter().map(|at| choices[*at]).collect());
            let rate = || match self.workload.reach(&self.trial, statement) {
                Reach::SingleShard => 2,
                Reach::WithIndex(_) => 1,
                Reach::CrossShard(_) | Reach::Refused(_) => 0,
            };
            sum += *self.cache.entry(key).or_insert_with(rate) * statement.digest.count;
        }
        sum
    }
}
