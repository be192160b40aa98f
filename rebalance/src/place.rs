//! Which shards a row goes to. Where that depends on how a collation weighs a text, a server is asked, once.

use crate::Trouble;
use crate::table::MovingTable;
use catalog::{Placement, ShardId, Sharding};
use router::args::ParamRef;
use router::args::text_keys::TextKeys;
use router::place::key_of;
use schema::weights::{ASKED_MAX, canonical};
use shard::{RowStream, ServerConn};
use smallvec::SmallVec;
use std::collections::HashMap;
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::resultset::RowFormat;

/// What is known of texts as keys.
#[derive(Default)]
pub(crate) struct Places(TextKeys);

/// Where a row goes.
pub(crate) enum Placed {
    To(SmallVec<[ShardId; 4]>),
    /// A server must be asked first, and the row read again.
    Unknown,
}

impl Places {
    /// Of the row that the stream stands at.
    pub(crate) fn of(&self, table: &MovingTable, rows: &RowStream) -> Result<Placed, Trouble> {
        let sharding = match &table.to {
            Placement::Sharded(sharding) => sharding,
            _ => return Ok(Placed::To(table.targets.iter().copied().collect())),
        };
        let shape = RowShape {
            columns: rows.columns(),
            format: RowFormat::Binary,
        };
        let mut cells = SmallVec::<[Option<&[u8]>; 16]>::new();
        shape.each(rows.row(), |_, value| cells.push(value))?;
        let value = |part: usize| {
            let at = table.sharding_columns.get(part);
            let found = at.and_then(|at| rows.columns().get(*at).zip(cells.get(*at)));
            match found {
                Some((column, value)) => ParamRef::of_cell(column, *value),
                None => ParamRef::Opaque,
            }
        };
        let key = match key_of(sharding, &self.0, value) {
            Ok(key) => key,
            Err(_) if self.0.is_missing_any() => return Ok(Placed::Unknown),
            Err(e) => {
                let (name, value, why) = (&table.name, e.value, e.why);
                return Err(Trouble::new(format!(
                    "{name}: the row with the key {value}: {why}"
                )));
            }
        };
        let shard = sharding.shard(&key).map_err(|_| {
            let name = &table.name;
            Trouble::new(format!(
                "{name}: no partition takes a row with the key {key:?}"
            ))
        })?;
        Ok(Placed::To(SmallVec::from_slice(&[shard])))
    }

    /// The partition of a row that has the columns of the sharding key and no others; `None` if that is not
    /// known (yet).
    pub(crate) fn partition(
        &self,
        sharding: &Sharding,
        (columns, row): (&[ResultColumn], &[u8]),
    ) -> Result<Option<usize>, Trouble> {
        let format = RowFormat::Binary;
        let mut cells = SmallVec::<[Option<&[u8]>; 4]>::new();
        RowShape { columns, format }.each(row, |_, value| cells.push(value))?;
        let value = |part: usize| match columns.get(part).zip(cells.get(part)) {
            Some((column, value)) => ParamRef::of_cell(column, *value),
            None => ParamRef::Opaque,
        };
        let key = key_of(sharding, &self.0, value).ok();
        Ok(key.and_then(|key| sharding.group.compiled().partition(&key).ok()))
    }

    /// Asks a server about the texts that were looked for in vain; true if there were any.
    pub(crate) async fn learn(&self, conn: &mut ServerConn) -> Result<bool, Trouble> {
        let missing = self.0.take_missing();
        let mut by_collation: HashMap<Box<str>, Vec<Box<[u8]>>> = HashMap::new();
        for (collation, text) in missing {
            by_collation.entry(collation).or_default().push(text);
        }
        for (collation, texts) in &by_collation {
            for some in texts.chunks(ASKED_MAX) {
                let known = canonical(conn, collation, some).await?;
                for (text, canonical) in some.iter().zip(known) {
                    self.0.learn((collation.clone(), text.clone()), canonical);
                }
            }
        }
        Ok(!by_collation.is_empty())
    }
}
