//! Upserts with explicit ids, as ORMs issue to save rows that they have read. No shard can verify that a new
//! id is unique, but an id that already exists creates no new row.

use super::{InsertPlan, RowIds};
use crate::Refusal;
use crate::plan::RouteContext;
use crate::plan::routing::lookup::{select_by_ids, unique_id};
use catalog::{KeyValue, ShardId, Table};
use errors::InsertError;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Rows that must exist on a shard, and be locked, before it runs its part of an INSERT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExistingRows {
    /// The target table.
    pub table: Arc<Table>,
    /// The shard that the statement's sharding keys route them to.
    pub shard: ShardId,
    /// A query that locks the rows and returns their sharding keys, followed by their ids.
    pub locking: String,
    /// The expected sharding key of each row, by id.
    pub keys: BTreeMap<i128, SmallVec<[KeyValue; 2]>>,
}

/// The refusal for an explicit id, which may belong to a row on another shard.
pub fn explicit_id_refusal(table: &Table) -> Refusal {
    let column = table.sequence_key().unwrap_or_default().to_string();
    let table = table.name.to_string();
    InsertError::ExplicitId { column, table }.into()
}

impl InsertPlan {
    /// The rows that must exist for the explicit ids, ascending by shard; empty if any id is allowed. Fails
    /// if the statement would create rows with those ids.
    pub(super) fn existing_rows(
        &self,
        cx: &RouteContext<'_>,
        ids: &RowIds,
    ) -> Result<Vec<ExistingRows>, Refusal> {
        let gives = self.table.sequence_key().is_some() && ids.explicit_max.is_some();
        let is_allowed = cx.session.explicit_ids && !self.assigns_given;
        let (Some(sharding), true) = (self.table.sharding(), gives && !is_allowed) else {
            return Ok(Vec::new());
        };
        let insert = &self.insert;
        let meets_duplicates = insert.on_duplicate.is_some() || insert.ignore || insert.replace;
        let id =
            unique_id(&self.table).filter(|_| meets_duplicates && !self.flags.sets_last_insert_id);
        let id = id.ok_or_else(|| explicit_id_refusal(&self.table))?;
        let mut shards: BTreeMap<ShardId, BTreeMap<_, _>> = BTreeMap::new();
        for (row, given) in ids.rows.iter().enumerate() {
            let Some(given) = given.given() else { continue };
            let key = self.row_key(row, None, &cx.args)?;
            let shard = sharding
                .shard(&key)
                .map_err(|_| explicit_id_refusal(&self.table))?;
            let before = shards
                .entry(shard)
                .or_default()
                .insert(i128::from(given), key.clone());
            // A negative id is represented as 0.
            if given == 0 || before.is_some_and(|other| other != key) {
                return Err(explicit_id_refusal(&self.table));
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
