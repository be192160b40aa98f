//! The serialized form of a table, with either its sharding function or the id of its table group.
//!
//! Proposals include the function, because the group may not exist yet. A stored catalog has only the id.

use crate::Rejected;
use crate::definition::TableDefinition;
use crate::function::Function;
use crate::group::{Sharding, TableGroup};
use crate::model::*;
use crate::table_options::TableOptions;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The serialized form of a [`Placement`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementRecord {
    /// See [`Placement::Single`].
    Single(ShardId),
    /// See [`Placement::View`].
    View(ShardId),
    /// See [`Placement::Reference`].
    Reference,
    /// See [`Placement::Sharded`].
    Sharded(Box<ShardingRecord>),
}

/// The serialized form of a [`Sharding`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardingRecord {
    /// The sharding key.
    pub key: Vec<KeyColumn>,
    /// The sharding function. If absent, the group must exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function: Option<Function>,
    /// The table group. 0 selects an existing group with the same placement, or else creates one.
    pub group: GroupId,
}

/// The serialized form of a [`Table`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableRecord {
    /// Table id; 0 for a new table.
    pub id: TableId,
    /// Qualified table name.
    pub name: TableName,
    /// Where the rows are stored.
    pub placement: PlacementRecord,
    /// The table definition.
    pub definition: Arc<TableDefinition>,
    /// See [`Table::auto_increment`].
    pub auto_increment: Option<AutoIncrement>,
    /// See [`Table::options`].
    #[serde(default, skip_serializing_if = "TableOptions::is_default")]
    pub options: Arc<TableOptions>,
}

impl PlacementRecord {
    /// Returns `single`, `view`, `reference`, or the kind of the sharding function.
    pub fn kind(&self) -> &'static str {
        match self {
            PlacementRecord::Single(_) => "single",
            PlacementRecord::View(_) => "view",
            PlacementRecord::Reference => "reference",
            PlacementRecord::Sharded(s) => {
                let function = s.function.as_ref();
                function.map_or("sharded", |f| f.kind().name())
            }
        }
    }
}

impl From<&Sharding> for ShardingRecord {
    fn from(sharding: &Sharding) -> Self {
        ShardingRecord {
            key: sharding.key.clone(),
            function: Some(sharding.group.function()),
            group: sharding.group.id,
        }
    }
}

impl From<&Table> for TableRecord {
    fn from(table: &Table) -> Self {
        TableRecord {
            id: table.id,
            name: table.name.clone(),
            placement: match &table.placement {
                Placement::Single(s) => PlacementRecord::Single(*s),
                Placement::View(s) => PlacementRecord::View(*s),
                Placement::Reference => PlacementRecord::Reference,
                Placement::Sharded(s) => PlacementRecord::Sharded(Box::new((&**s).into())),
            },
            definition: table.definition.clone(),
            auto_increment: table.auto_increment.clone(),
            options: table.options.clone(),
        }
    }
}

impl Catalog {
    /// Adds or replaces a table. Ids that are 0 are allocated, the table's before the group's; replaying a
    /// log depends on this order.
    pub(crate) fn put_record(&mut self, record: TableRecord) -> Result<(), Rejected> {
        let id = match record.id {
            TableId(0) => TableId(self.next_id()),
            known => known,
        };
        // A table that gets a new id for its sequence still has the rows of its last cutover.
        let replaced = self.tables.get(&record.name).filter(|t| t.id != id);
        let cutover = replaced.and_then(|t| self.moved.get(&t.id)).copied();
        if let Some(epoch) = cutover.filter(|_| record.id != TableId(0)) {
            Arc::make_mut(&mut self.moved).insert(id, epoch);
        }
        let placement = self.resolve(record.placement)?;
        self.insert_table(Table {
            id,
            name: record.name,
            placement,
            definition: record.definition,
            auto_increment: record.auto_increment,
            options: record.options,
        });
        Ok(())
    }

    /// Resolves a placement that was recorded from this catalog or an earlier one.
    ///
    /// # Errors
    /// Fails if its table group has changed since.
    pub fn resolve_placement(&self, record: PlacementRecord) -> Result<Placement, Rejected> {
        self.clone().resolve(record)
    }

    fn resolve(&mut self, record: PlacementRecord) -> Result<Placement, Rejected> {
        Ok(match record {
            PlacementRecord::Single(s) => Placement::Single(s),
            PlacementRecord::View(s) => Placement::View(s),
            PlacementRecord::Reference => Placement::Reference,
            PlacementRecord::Sharded(s) => Placement::Sharded(Box::new(self.sharding(*s)?)),
        })
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Resolves a sharding to the group that it names or to one with the same placement, and builds a new
    /// group if there is none.
    fn sharding(&mut self, record: ShardingRecord) -> Result<Sharding, Rejected> {
        let ShardingRecord {
            key,
            function,
            group,
        } = record;
        if let Some(known) = self.groups.get(&group) {
            if function.is_some_and(|f| f != known.function()) {
                let id = group.0;
                return Err(Rejected::Invalid(format!(
                    "the sharding function of table group {id} has changed"
                )));
            }
            return Ok(Sharding::in_group(key, known.clone())?);
        }
        let function = function
            .ok_or_else(|| Rejected::Invalid(format!("table group {} does not exist", group.0)))?;
        let mut new = TableGroup::of_function(group, &function, &key)?;
        if group == GroupId(0) {
            if let Some(same_placement) = self.groups.values().find(|g| g.is_placed_like(&new)) {
                return Ok(Sharding::in_group(key, same_placement.clone())?);
            }
            new.id = GroupId(self.next_id());
        }
        Ok(Sharding::in_group(key, Arc::new(new))?)
    }
}
