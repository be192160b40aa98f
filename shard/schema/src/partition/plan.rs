//! Plans ADD, DROP, TRUNCATE and REORGANIZE PARTITION, with the checks and error codes of a single server.

use super::condition;
use crate::rule::{bound_literal, unknown_shard};
use catalog::definition::ForeignKey;
use catalog::group::{Bounds, MovedKeys, PartitionKeys};
use catalog::partition_job::{PartitionChange, PartitionJob, PartitionStage};
use catalog::text::Repertoire;
use catalog::{BoundLiteral, Catalog, FunctionKind, KeyType, Partition, PartitionId, RangeBound};
use catalog::{SameName, ShardId, Sharding, Table, TableGroup, TableName};
use errors::{ClientError, DdlError, PartitionError, RuleObstacle};
use router::analyze::views::Views;
use sql::shard_by::{PartitionAction, PartitionDefinition, PartitionValues, RuleValue};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most partitions that a rule can grow to, as on a server.
pub const PARTITIONS_MAX: usize = 8_192;

/// A change of partitions, with the tables that it applies to.
#[derive(Debug, Clone)]
pub struct PartitionPlan {
    /// The named table, then the other tables and views that are locked and fenced.
    pub objects: Vec<TableName>,
    /// The change.
    pub task: PartitionJob,
}

impl PartitionPlan {
    /// Returns the shards of the job: those that may have affected rows, or else one for its DDL lock.
    pub fn shards(&self) -> Vec<ShardId> {
        let change = &self.task.change;
        let mut shards = BTreeSet::from_iter(affected_keys(change).into_iter().map(|(s, _)| s));
        if shards.is_empty() {
            shards.extend(change.before.shards().first());
        }
        Vec::from_iter(shards)
    }
}

/// Returns the keys that a change empties or, if there are none, takes away from a shard.
fn affected_keys(change: &PartitionChange) -> Vec<(ShardId, PartitionKeys)> {
    let partitions = change.before.partitions();
    let before = change.before.compiled();
    if change.emptied.is_empty() {
        let moved = before.moved_keys(change.after.compiled());
        return moved.into_iter().map(|m| (m.from, m.keys)).collect();
    }
    let keys = |at: &usize| Some((partitions.get(*at)?.shard, before.keys_of(*at)?));
    change.emptied.iter().filter_map(keys).collect()
}

/// Returns the SQL condition, for each shard, that selects the rows of `table` which a change deletes or
/// would leave on the wrong shard.
pub fn affected_rows(table: &Table, change: &PartitionChange) -> BTreeMap<ShardId, String> {
    let columns = table.sharding().map_or(&[][..], |s| &s.key);
    condition::by_shard(columns, affected_keys(change).into_iter())
}

/// Like [`affected_rows`], for the rows that no partition accepts after the change.
pub fn uncovered_rows(table: &Table, change: &PartitionChange) -> BTreeMap<ShardId, String> {
    let columns = table.sharding().map_or(&[][..], |s| &s.key);
    let moved = change.before.compiled().moved_keys(change.after.compiled());
    let uncovered = moved.into_iter().filter(|m| m.to.is_none());
    condition::by_shard(
        columns,
        uncovered.map(|MovedKeys { from, keys, .. }| (from, keys)),
    )
}

/// Returns the other tables that have an enforced foreign key to `table`.
pub fn child_tables<'c>(catalog: &'c Catalog, table: &Table) -> Vec<&'c Arc<Table>> {
    let refers = |t: &&Arc<Table>| {
        t.definition
            .foreign_keys
            .iter()
            .any(|k| k.table == table.name)
    };
    let others = catalog.tables.values().filter(|t| t.name != table.name);
    others.filter(refers).collect()
}

/// Returns the upper bound of a range partition; empty for a list partition.
fn range_bound(partition: &Partition) -> &[BoundLiteral] {
    match &partition.bounds {
        Bounds::Below(upper) => upper,
        _ => &[],
    }
}

/// Plans changes of the partitions of one table.
pub struct PartitionPlanner<'c> {
    catalog: &'c Catalog,
    table: &'c Table,
    sharding: &'c Sharding,
    /// The notes for the client, about partitions that the statement has skipped.
    pub notes: Vec<ClientError>,
}

impl<'c> PartitionPlanner<'c> {
    /// Returns `None` unless the table has a range or list rule.
    pub fn new(catalog: &'c Catalog, table: &'c Table) -> Option<Self> {
        let sharding = table.sharding().filter(|_| !table.is_view())?;
        (sharding.group.kind() != FunctionKind::Hash).then_some(Self {
            catalog,
            table,
            sharding,
            notes: Vec::new(),
        })
    }

    /// Returns the position of a partition in the rule.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.partitions().iter().position(|p| p.name.is_name(name))
    }

    /// Plans an action other than SET INTERVAL. Returns `None` if there is nothing to do.
    pub fn plan(&mut self, action: &PartitionAction) -> Result<Option<PartitionPlan>, ClientError> {
        let (after, emptied) = match action {
            _ if self.repeats_for_group(action) => return Ok(None),
            PartitionAction::Add {
                if_not_exists,
                partitions,
            } => (self.add(partitions, *if_not_exists)?, Vec::new()),
            PartitionAction::Drop { if_exists, names } => self.drop(names, *if_exists)?,
            PartitionAction::Truncate(names) => {
                (self.partitions().to_vec(), self.truncate(names.as_deref())?)
            }
            PartitionAction::Reorganize { names, into } => {
                (self.reorganize(names, into)?, Vec::new())
            }
            PartitionAction::SetInterval(_) => return Ok(None),
        };
        let change = PartitionChange {
            before: TableGroup::clone(&self.sharding.group),
            after: self.group_of(after)?,
            emptied,
        };
        if !change.is_catalog_only() {
            self.check_bounds_sort_alike(&change)?;
        }
        if !change.emptied.is_empty() {
            self.check_deletable()?;
        }
        let objects = match change.changes_rule() {
            true => self.group_members(),
            false if change.emptied.is_empty() => return Ok(None),
            false => self.with_dependents(),
        };
        let task = PartitionJob {
            change: Arc::new(change),
            stage: PartitionStage::Emptying,
            expires_below: None,
        };
        Ok(Some(PartitionPlan { objects, task }))
    }

    fn partitions(&self) -> &'c [Partition] {
        self.sharding.group.partitions()
    }

    fn name(&self) -> String {
        self.table.name.to_string()
    }

    fn is_in_group(&self, table: &Table) -> bool {
        table
            .sharding()
            .is_some_and(|s| s.group.id == self.sharding.group.id)
    }

    /// Returns the table, then the tables and views that share its partitions: those of its table group in
    /// its database, and in the databases that foreign keys or views within the group connect to it. Other
    /// databases have joined the group only by having the same rule.
    pub fn group_members(&self) -> Vec<TableName> {
        let group = Vec::from_iter(self.catalog.tables.values().filter(|t| self.is_in_group(t)));
        let views = Views::of(self.catalog);
        let mut links = Vec::new();
        for table in &group {
            let parents = table
                .definition
                .foreign_keys
                .iter()
                .map(|k| k.table.clone());
            let linked = parents.chain(views.over(std::slice::from_ref(&table.name)));
            let linked = linked.filter(|name| group.iter().any(|t| t.name == *name));
            links.extend(linked.map(|other| [table.name.database.clone(), other.database]));
        }
        let mut databases = BTreeSet::from([self.table.name.database.clone()]);
        while let Some(at) = links
            .iter()
            .position(|l| l.iter().any(|d| databases.contains(d)))
        {
            databases.extend(links.swap_remove(at));
        }
        let members = group.iter().map(|t| &t.name);
        self.table_and(members.filter(|name| databases.contains(&name.database)))
    }

    /// Returns the table, its child tables, and the views through which rows could be inserted into them.
    fn with_dependents(&self) -> Vec<TableName> {
        let tables = self.table_and(
            child_tables(self.catalog, self.table)
                .into_iter()
                .map(|t| &t.name),
        );
        let mut views = Views::of(self.catalog).over(&tables);
        views.retain(|view| {
            self.catalog
                .tables
                .get(view)
                .is_some_and(|v| self.is_in_group(v))
        });
        [tables, views].concat()
    }

    fn table_and<'n>(&self, others: impl Iterator<Item = &'n TableName>) -> Vec<TableName> {
        let others = others.filter(|name| **name != self.table.name).cloned();
        [self.table.name.clone()]
            .into_iter()
            .chain(others)
            .collect()
    }

    /// Returns true, with a note, if the same statement on another table of the group has already defined
    /// these partitions. Scripts for a single server run it for each table.
    fn repeats_for_group(&mut self, action: &PartitionAction) -> bool {
        let definitions = action.definitions();
        let exists = |d: &PartitionDefinition| {
            let known = self.position(&d.name).map(|at| &self.partitions()[at]);
            known.is_some_and(|p| {
                self.partition(d, p.shard)
                    .is_ok_and(|new| new.bounds == p.bounds && new.shard == p.shard)
            })
        };
        let is_replaced = |name: &String| {
            self.position(name).is_none() || definitions.iter().any(|d| d.name.is_name(name))
        };
        let is_table =
            |name: &&TableName| self.catalog.tables.get(*name).is_some_and(|t| !t.is_view());
        let Some(first) = definitions.first() else {
            return false;
        };
        let repeats = definitions.iter().all(exists)
            && action.names().iter().all(is_replaced)
            && self.group_members().iter().filter(is_table).count() > 1;
        if repeats {
            self.notes.push(self.name_taken(&first.name));
        }
        repeats
    }

    fn name_taken(&self, partition: &str) -> ClientError {
        let table = self.name();
        let partition = partition.to_string();
        PartitionError::PartitionNameTaken { table, partition }.into()
    }

    fn add(
        &mut self,
        definitions: &[PartitionDefinition],
        if_not_exists: bool,
    ) -> Result<Vec<Partition>, ClientError> {
        let mut all = self.partitions().to_vec();
        for definition in definitions {
            if if_not_exists && self.position(&definition.name).is_some() {
                self.notes.push(self.name_taken(&definition.name));
                continue;
            }
            let mut open = self.catalog.open_shards();
            let last = all
                .last()
                .map(|p| p.shard)
                .filter(|last| open.clone().any(|s| s == *last));
            let shard = last.or(open.next()).ok_or_else(router::plan::no_shards)?;
            all.push(self.partition(definition, shard)?);
        }
        let default = self
            .partitions()
            .iter()
            .find(|p| p.bounds == Bounds::Default);
        match default.filter(|_| all.len() > self.partitions().len()) {
            Some(default) => Err(self.beside_default(default)),
            None => Ok(all),
        }
    }

    fn beside_default(&self, default: &Partition) -> ClientError {
        let table = self.name();
        let default = default.name.clone();
        PartitionError::PartitionBesideDefault { table, default }.into()
    }

    fn drop(
        &mut self,
        names: &[String],
        if_exists: bool,
    ) -> Result<(Vec<Partition>, Vec<usize>), ClientError> {
        let (known, missing): (Vec<_>, Vec<_>) = names
            .iter()
            .cloned()
            .partition(|name| !if_exists || self.position(name).is_some());
        for name in missing {
            self.notes.push(self.not_listed("DROP", &name));
        }
        if known.len() >= self.partitions().len() {
            return Err(PartitionError::LastPartition { table: self.name() }.into());
        }
        let dropped = self.positions("DROP", &known)?;
        Ok((self.without(&dropped), dropped))
    }

    fn truncate(&self, names: Option<&[String]>) -> Result<Vec<usize>, ClientError> {
        let Some(names) = names else {
            return Ok((0..self.partitions().len()).collect());
        };
        let position = |name: &String| {
            let table = self.name();
            let partition = name.clone();
            self.position(name)
                .ok_or(PartitionError::UnknownPartition { table, partition })
        };
        let positions: BTreeSet<_> = names.iter().map(position).collect::<Result<_, _>>()?;
        Ok(Vec::from_iter(positions))
    }

    fn reorganize(
        &self,
        names: &[String],
        into: &[PartitionDefinition],
    ) -> Result<Vec<Partition>, ClientError> {
        let table = self.name();
        let replaced = self.positions("REORGANIZE", names)?;
        let (Some(&first), Some(&last)) = (replaced.first(), replaced.last()) else {
            return Ok(self.partitions().to_vec());
        };
        let define = |d: &PartitionDefinition| {
            // Without ON, a partition that keeps its name keeps its shard.
            let same = self.position(&d.name).filter(|at| replaced.contains(at));
            self.partition(d, self.partitions()[same.unwrap_or(first)].shard)
        };
        let new: Vec<_> = into.iter().map(define).collect::<Result<_, _>>()?;
        if let Some(old_end) = self.sharding.group.compiled().upper_bound(last) {
            if last - first + 1 != replaced.len() {
                return Err(PartitionError::PartitionsNotAdjacent { table }.into());
            }
            let new_group = self.group_of(new.clone())?;
            let new_end = new_group
                .compiled()
                .upper_bound(new.len().saturating_sub(1));
            let may_extend = last + 1 == self.partitions().len();
            let is_open = |end: &[RangeBound]| end.first() == Some(&RangeBound::MaxValue);
            if !new_end
                .is_some_and(|end| end == old_end || may_extend && (end > old_end || is_open(end)))
            {
                return Err(PartitionError::PartitionRangeChanged { table }.into());
            }
        }
        let mut all = self.without(&replaced);
        all.splice(first..first, new);
        Ok(all)
    }

    fn not_listed(&self, verb: &'static str, partition: &str) -> ClientError {
        let table = self.name();
        let partition = partition.to_string();
        PartitionError::PartitionList {
            table,
            verb,
            partition,
        }
        .into()
    }

    /// Returns the positions of the named partitions in ascending order.
    fn positions(&self, verb: &'static str, names: &[String]) -> Result<Vec<usize>, ClientError> {
        let mut out = BTreeSet::new();
        for name in names {
            if !self.position(name).is_some_and(|at| out.insert(at)) {
                return Err(self.not_listed(verb, name));
            }
        }
        Ok(Vec::from_iter(out))
    }

    fn without(&self, positions: &[usize]) -> Vec<Partition> {
        let all = self.partitions().iter().enumerate();
        let kept = all.filter(|(at, _)| !positions.contains(at));
        kept.map(|(_, p)| p.clone()).collect()
    }

    /// Converts a definition, whose shard is `default_shard` unless it has ON.
    fn partition(
        &self,
        definition: &PartitionDefinition,
        default_shard: ShardId,
    ) -> Result<Partition, ClientError> {
        let tuple = |values: &Vec<RuleValue>| values.iter().map(bound_literal).collect();
        let table = self.name();
        let name = definition.name.clone();
        let bounds = match (&definition.values, self.sharding.group.kind()) {
            (PartitionValues::LessThan(upper), FunctionKind::Range) => Bounds::Below(tuple(upper)),
            (PartitionValues::In(None), FunctionKind::List) => Bounds::Default,
            (PartitionValues::In(Some(keys)), FunctionKind::List) => {
                Bounds::Values(keys.iter().map(tuple).collect())
            }
            (_, kind) => {
                let expected = if kind == FunctionKind::Range {
                    "VALUES LESS THAN"
                } else {
                    "VALUES IN"
                };
                let partition = name;
                return Err(PartitionError::PartitionValuesKind {
                    table,
                    partition,
                    expected,
                }
                .into());
            }
        };
        let shard = match &definition.shard {
            None => default_shard,
            Some(name) => {
                self.catalog
                    .shard_named(name)
                    .ok_or_else(|| unknown_shard(self.catalog, name))?
                    .id
            }
        };
        let partition = Partition {
            id: PartitionId(0),
            name,
            bounds,
            shard,
            state: Default::default(),
        };
        match self.sharding.group.with_partitions(vec![partition.clone()]) {
            Ok(_) => Ok(partition),
            Err(why) => {
                let why = RuleObstacle::Rule {
                    why: why.to_string(),
                };
                Err(DdlError::InvalidShardingRule { table, why }.into())
            }
        }
    }

    /// Builds the group of partitions that are each valid alone.
    fn group_of(&self, all: Vec<Partition>) -> Result<TableGroup, ClientError> {
        let table = self.name();
        let max = PARTITIONS_MAX;
        if all.len() > max.max(self.partitions().len()) {
            return Err(PartitionError::TooManyPartitions { table, max }.into());
        }
        let mut names = BTreeSet::new();
        if let Some(repeated) = all.iter().find(|p| !names.insert(p.name.to_lowercase())) {
            return Err(self.name_taken(&repeated.name));
        }
        if let Some(second) = all.iter().filter(|p| p.bounds == Bounds::Default).nth(1) {
            return Err(self.beside_default(second));
        }
        let is_open = |p: &&Partition| range_bound(p).first() == Some(&BoundLiteral::MaxValue);
        if let Some(open) = all.iter().rev().skip(1).find(is_open) {
            let last = open.name.clone();
            return Err(PartitionError::PartitionAfterMaxValue { table, last }.into());
        }
        self.sharding.group.with_partitions(all).map_err(|why| {
            if self.sharding.group.kind() == FunctionKind::Range {
                PartitionError::PartitionBoundOrder { table }.into()
            } else {
                let why = why.to_string();
                PartitionError::PartitionValueRepeated { table, why }.into()
            }
        })
    }

    /// Returns the error for a change that is not supported.
    pub fn unsupported(&self, why: impl ToString) -> ClientError {
        let table = self.name();
        let why = why.to_string();
        PartitionError::UnsupportedPartitionChange { table, why }.into()
    }

    /// Refuses range bounds by which a server would select other rows than the proxies route there.
    fn check_bounds_sort_alike(&self, change: &PartitionChange) -> Result<(), ClientError> {
        let is_ambiguous = |(value, column): (&BoundLiteral, &catalog::KeyColumn)| {
            matches!((value, &column.kind), (BoundLiteral::Text(text), KeyType::Text { collation, .. })
                if !text.is_ascii() && Repertoire::of(collation) == Repertoire::Other)
        };
        let mut all = change
            .before
            .partitions()
            .iter()
            .chain(change.after.partitions());
        if all.any(|p| {
            range_bound(p)
                .iter()
                .zip(&self.sharding.key)
                .any(is_ambiguous)
        }) {
            return Err(self.unsupported(
                "a bound is not ASCII, and its column is not Unicode; use DELETE and RESHARD BY",
            ));
        }
        Ok(())
    }

    /// Refuses to delete rows if that would do more than remove them, or could leave orphans.
    pub fn check_deletable(&self) -> Result<(), ClientError> {
        let mut triggers = self.table.definition.triggers.iter();
        if let Some(trigger) = triggers.find(|t| t.event.ends_with("DELETE")) {
            return Err(self.unsupported(format!(
                "removing a partition's rows would fire the trigger {}; drop the trigger first",
                trigger.name
            )));
        }
        for child in self.catalog.tables.values() {
            let mut keys = child.definition.foreign_keys.iter();
            if keys.any(|key| key.table == self.table.name && !self.stays_in_partition(child, key))
            {
                let table = self.name();
                let child = child.name.to_string();
                let remedy = "the key lacks the sharding key, so use DELETE or drop the key first";
                return Err(PartitionError::PartitionReferenced {
                    table,
                    child,
                    remedy,
                }
                .into());
            }
        }
        Ok(())
    }

    /// Returns true if each row of `child` is in the partition of the row that it references by `key`.
    fn stays_in_partition(&self, child: &Table, key: &ForeignKey) -> bool {
        let Some(own) = child.sharding().filter(|_| self.is_in_group(child)) else {
            return false;
        };
        own.key.iter().zip(&self.sharding.key).all(|(own, parent)| {
            let mut pairs = key.columns.iter().zip(&key.referred);
            pairs.any(|(column, referred)| {
                column.is_name(&own.name) && referred.is_name(&parent.name)
            })
        })
    }
}
