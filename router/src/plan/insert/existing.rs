//! Upserts that give ids, as object-relational mappers save rows that they have read. No shard can tell that
//! a new id is unique, but one that is there already makes no new row.

use super::{InsertPlan, RowIds};
use crate::Refusal;
use crate::plan::RouteContext;
use crate::plan::named_rows::{select_by_ids, unique_id};
use catalog::{KeyValue, ShardId, Table};
use errors::InsertError;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Rows that must be on a shard, and locked, before it gets its part of an INSERT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExistingRows {
    /// Their table.
    pub table: Arc<Table>,
    /// Where the statement's keys say that they are.
    pub shard: ShardId,
    /// Locks them, and reads their sharding keys with their ids behind these.
    pub locking: String,
    /// The sharding key that each must have, by its id.
    pub keys: BTreeMap<i128, SmallVec<[KeyValue; 2]>>,
}

/// For an id that may be that of a row on another shard.
pub fn given_id(table: &Table) -> Refusal {
    let column = table.sequence_key().unwrap_or_default().to_string();
    let table = table.name.to_string();
    InsertError::GivenId { column, table }.into()
}

impl InsertPlan {
    /// The rows with the ids that it gives, ascending by shard; none if it may give any. An error if it would
    /// make new rows with them.
    pub(super) fn existing_rows(
        &self,
        cx: &RouteContext<'_>,
        ids: &RowIds,
    ) -> Result<Vec<ExistingRows>, Refusal> {
        let gives = self.table.sequence_key().is_some() && ids.given_max.is_some();
        let is_allowed = cx.session.explicit_ids && !self.assigns_given;
        let (Some(sharding), true) = (self.table.sharding(), gives && !is_allowed) else {
            return Ok(Vec::new());
        };
        let insert = &self.insert;
        let meets_duplicates = insert.on_duplicate.is_some() || insert.ignore || insert.replace;
        let id =
            unique_id(&self.table).filter(|_| meets_duplicates && !self.traits.sets_last_insert_id);
        let id = id.ok_or_else(|| given_id(&self.table))?;
        let mut shards: BTreeMap<ShardId, BTreeMap<_, _>> = BTreeMap::new();
        for (row, given) in ids.rows.iter().enumerate() {
            let Some(given) = given.given() else { continue };
            let key = self.row_key(row, None, &cx.args)?;
            let shard = sharding.shard(&key).map_err(|_| given_id(&self.table))?;
            let before = shards
                .entry(shard)
                .or_default()
                .insert(i128::from(given), key.clone());
            // A negative id counts as 0.
            if given == 0 || before.is_some_and(|other| other != key) {
                return Err(given_id(&self.table));
            }
        }
        let rows = |(shard, keys): (ShardId, BTreeMap<i128, _>)| {
            let select = select_by_ids(&self.table, id, &Vec::from_iter(keys.keys().copied()));
            ExistingRows {
                table: self.table.clone(),
                shard,
                locking: format!("{select} FOR UPDATE"),
                keys,
            }
        };
        Ok(shards.into_iter().map(rows).collect())
    }
}
