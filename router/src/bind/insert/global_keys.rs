//! The values that an INSERT gives to global keys. If the text does not determine them, the statement runs as
//! a staged write.

use super::{RowId, RowIds};
use crate::Refusal;
use crate::bind::args::Args;
use crate::bind::context::RouteContext;
use crate::bind::insert::split::InsertPart;
use crate::parse::value_source::ValueSource;
use crate::plan::dml::insert::{DuplicateHandling, GlobalInsert, constant};
use crate::plan::global_keys::{
    KeyEnforcement, KeyPart, KeyedRow, OwnerHint, RowValues, StoredValue,
};
use crate::plan::{InsertPlan, QueryPlan};
use catalog::{KeyUsage, ShardId, Table};
use errors::InsertError;
use sql::insert::ValueKind;
use std::collections::BTreeMap;

/// What one execution of an INSERT needs for the table's global keys.
#[derive(Debug)]
pub enum InsertKeys<'p> {
    /// Nothing: the shards enforce all keys, or the ids are generated.
    Local,
    /// These values of each row must be checked. Generated ids are still missing.
    Known(&'p GlobalInsert, Vec<RowValues>),
    /// This plan must run instead.
    Staged(&'p QueryPlan),
}

/// The refusal for an explicit id that cannot be checked on the other shards.
pub fn explicit_id_refusal(table: &Table, why: &'static str) -> Refusal {
    let column = table.sequence_key().unwrap_or_default().to_string();
    let table = table.name.to_string();
    InsertError::ExplicitId { column, table, why }.into()
}

impl InsertPlan {
    /// Evaluates the values of the global keys for one execution.
    pub fn global_values(&self, args: &Args<'_>, ids: &RowIds) -> Result<InsertKeys<'_>, Refusal> {
        let gives_id = ids.explicit_max.is_some() && self.table.sequence_key().is_some();
        if gives_id && self.is_through_view {
            return Err(explicit_id_refusal(
                &self.table,
                "the statement uses a view",
            ));
        }
        let global = self.global.as_deref();
        let Some(global) = global.filter(|g| gives_id || g.keys.has_indexed_key()) else {
            return Ok(InsertKeys::Local);
        };
        let rows = ids.rows.iter().enumerate();
        let values = rows.map(|(row, id)| self.row_values(global, row, *id, args));
        match values.collect() {
            Some(values) => Ok(InsertKeys::Known(global, values)),
            None => global
                .staged
                .as_ref()
                .map(InsertKeys::Staged)
                .map_err(Clone::clone),
        }
    }

    /// The values of one row, with `None` for those that do not matter.
    fn row_values(
        &self,
        global: &GlobalInsert,
        row: usize,
        id: RowId,
        args: &Args<'_>,
    ) -> Option<RowValues> {
        let is_generated = id == RowId::Generated;
        let keys = &global.keys;
        let is_upsert = matches!(global.handling, DuplicateHandling::Update(_));
        let is_needed = |at: usize| {
            let mut with_column = keys.keys.iter().filter(|key| key.columns.contains(&at));
            with_column.any(|key| match key.enforcement {
                _ if global.reads_back => key.name == "PRIMARY",
                KeyEnforcement::None => is_upsert,
                KeyEnforcement::Sequence => is_upsert || !is_generated,
                KeyEnforcement::Index(..) | KeyEnforcement::Scan => true,
            })
        };
        let value = |(at, part): (usize, &KeyPart)| {
            if !is_needed(at) || is_generated && part.column.auto_increment {
                return Some(None);
            }
            if part.column.generated.is_some() {
                return None;
            }
            let given = global.positions[at].and_then(|position| self.values(row).get(position));
            let Some(given) = given.filter(|v| v.kind != ValueKind::Default) else {
                return default_value(part, args);
            };
            let source = ValueSource::of_value(given)?;
            part.evaluate(source, KeyUsage::Store, args)
        };
        keys.columns.iter().enumerate().map(value).collect()
    }

    /// Completes the values from [`Self::global_values`] with each row's generated id and shard.
    pub fn keyed_rows(
        &self,
        global: &GlobalInsert,
        values: Vec<RowValues>,
        args: &Args<'_>,
        ids: &RowIds,
        generated: &[u64],
    ) -> Result<Vec<KeyedRow>, Refusal> {
        let mut generated = generated.iter().copied();
        let id_position = global.keys.id_position();
        let keyed = |(row, mut values): (usize, RowValues)| {
            let has_generated_id = ids.rows.get(row) == Some(&RowId::Generated);
            let id = if has_generated_id {
                generated.next()
            } else {
                None
            };
            if let (Some(id), Some(at)) = (id, id_position) {
                values[at] = Some(id.to_string().into_bytes());
            }
            let key = self.row_key(row, id, args)?;
            let shard = self.table.sharding().and_then(|s| s.shard(&key).ok());
            Ok(KeyedRow {
                values,
                hint: OwnerHint::of(&key),
                // Routing has already refused a row without a partition.
                shard: shard.ok_or_else(crate::plan::no_shards)?,
                has_generated_id,
            })
        };
        values.into_iter().enumerate().map(keyed).collect()
    }

    /// Builds the statements that send these rows to these shards, ascending by shard.
    pub fn parts_for(
        &self,
        cx: &RouteContext<'_>,
        ids: &RowIds,
        generated: &[u64],
        placed: &[(usize, ShardId)],
    ) -> Vec<InsertPart> {
        let mut by_shard: BTreeMap<ShardId, Vec<usize>> = BTreeMap::new();
        for (row, shard) in placed {
            by_shard.entry(*shard).or_default().push(*row);
        }
        let part = |(shard, rows): (ShardId, Vec<usize>)| InsertPart {
            shard,
            sql: self.split(cx, ids, generated, &rows),
            rows,
        };
        by_shard.into_iter().map(part).collect()
    }
}

/// The value of an omitted column, if its default is a constant.
fn default_value(part: &KeyPart, of: &Args<'_>) -> Option<Option<StoredValue>> {
    let Some(text) = part.column.default.as_deref() else {
        return part.column.nullable.then_some(None);
    };
    let (lexed, source) = constant(text)?;
    let args = of.for_stored_text(text, &lexed.tokens);
    part.evaluate(source, KeyUsage::Store, &args)
}
