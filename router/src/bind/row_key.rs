//! Computes the keys that place a row and its global index entries on shards.

use crate::Refusal;
use crate::bind::args::collation_weights::TextKeyCache;
use crate::bind::args::time_zone::SessionZone;
use crate::bind::args::{Args, ParamRef, StringEncoding, ValueContext};
use crate::parse::value_source::ValueSource;
use crate::plan::global_keys::{
    GlobalKeys, KeyPart, KeyTuple, KeyedRow, OwnerHint, RowValues, StoredValue, TrackedKey,
};
use catalog::global_index::{ValueClass, entry_column};
use catalog::{KeyType, KeyUsage, KeyValue, Placement, ShardId, Sharding, Table, Unroutable};
use errors::{ClientError, InsertError, PartitionError, WriteError};
use smallvec::SmallVec;
use sql::LexMode;

/// A key value that cannot be routed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnroutableValue {
    /// Index of the column in the sharding key.
    pub column: usize,
    /// The value, formatted for error messages.
    pub value: String,
    /// Why the value cannot be routed.
    pub why: Unroutable,
}

/// Refuses a row whose partition is being changed. Every path that routes a row to write must call this.
pub fn check_write_fence(table: &Table, key: &[KeyValue]) -> Result<(), ClientError> {
    if table.is_fenced(key) {
        let table = table.name.to_string();
        return Err(PartitionError::PartitionFenced { table }.into());
    }
    Ok(())
}

/// Computes the sharding key of a row; `value` returns the value of the key column with a given index. String
/// keys that `text_keys` lacks are recorded there: resolve them on a server, then call this again. A
/// TIMESTAMP must be in UTC.
pub fn key_of<'r>(
    sharding: &Sharding,
    text_keys: &TextKeyCache,
    value: impl FnMut(usize) -> ParamRef<'r>,
) -> Result<SmallVec<[KeyValue; 2]>, UnroutableValue> {
    key_in_zone(sharding, text_keys, SessionZone::UTC, value)
}

/// Like [`key_of`], for a row whose TIMESTAMP values are local times in `zone`.
pub fn key_in_zone<'r>(
    sharding: &Sharding,
    text_keys: &TextKeyCache,
    zone: SessionZone,
    mut value: impl FnMut(usize) -> ParamRef<'r>,
) -> Result<SmallVec<[KeyValue; 2]>, UnroutableValue> {
    let mut key = SmallVec::new();
    for (column, k) in sharding.key.iter().enumerate() {
        let args = Args {
            text: &[],
            tokens: &[],
            mode: LexMode::default(),
            strings: StringEncoding::Stored,
            params: &[value(column)],
            text_keys,
            context: ValueContext {
                zone,
                ..Default::default()
            },
        };
        let placed = args.key_value(ValueSource::Param(0), &k.kind, KeyUsage::Store);
        key.push(placed.map_err(|why| UnroutableValue {
            column,
            value: args.show(ValueSource::Param(0)),
            why,
        })?);
    }
    Ok(key)
}

impl GlobalKeys {
    /// Computes the placement of a row that a server returned. Strings that `text_keys` lacks are recorded
    /// there: resolve them on a server, then call this again.
    pub fn locate(
        &self,
        values: &RowValues,
        text_keys: &TextKeyCache,
    ) -> Result<KeyedRow, Refusal> {
        let hint = self.owner_hint(values, text_keys)?;
        let shard = hint.shard(&self.table).ok_or_else(|| {
            let width = self.table.sharding().map_or(0, |s| s.key.len());
            let shown = self.columns.iter().zip(values).take(width);
            let shown =
                shown.map(|(part, value)| value.as_ref().map_or("NULL".into(), |v| part.show(v)));
            InsertError::NoPartition {
                table: self.table.name.to_string(),
                values: shown.collect(),
            }
        })?;
        if let Some(key) = self
            .table
            .options
            .write_fence
            .as_ref()
            .and_then(|_| hint.key(&self.table))
        {
            check_write_fence(&self.table, &key)?;
        }
        Ok(KeyedRow {
            values: values.clone(),
            hint,
            shard,
            has_generated_id: false,
        })
    }

    /// Encodes the sharding key of a row. Uses `text_keys` like [`Self::locate`].
    pub fn owner_hint(
        &self,
        row: &RowValues,
        text_keys: &TextKeyCache,
    ) -> Result<OwnerHint, Refusal> {
        let Some(sharding) = self.table.sharding() else {
            return Ok(OwnerHint::default());
        };
        let value = |at: usize| self.columns[at].param(row.get(at).and_then(Option::as_deref));
        let key = key_of(sharding, text_keys, value).map_err(|e| InsertError::InvalidKeyValue {
            value: e.value,
            column: sharding.key[e.column].name.clone(),
            table: self.table.name.to_string(),
            why: e.why.0,
        })?;
        Ok(OwnerHint::of(&key))
    }

    /// The shard that stores the entry for a value of `key` in its index table. Uses `text_keys` like
    /// [`Self::locate`].
    pub fn entry_shard(
        &self,
        key: &TrackedKey,
        index: &Table,
        value: &KeyTuple,
        text_keys: &TextKeyCache,
    ) -> Result<ShardId, Refusal> {
        let refusal = |why| WriteError::UnindexableValue {
            value: self.show(key, value),
            key: key.name.clone(),
            table: self.table.name.to_string(),
            why,
        };
        let sharding = match &index.placement {
            Placement::Sharded(sharding) => sharding,
            Placement::Single(shard) => return Ok(*shard),
            _ => return Err(refusal("its index table is neither sharded nor on one shard").into()),
        };
        let part = |n: usize| {
            let at = (0..value.len()).find(|at| sharding.key[n].name == entry_column(*at));
            at.map_or(ParamRef::Opaque, |at| {
                self.columns[key.columns[at]].param(Some(&value[at]))
            })
        };
        let placed = key_of(sharding, text_keys, part).map_err(|e| refusal(e.why.0))?;
        let shard = sharding.shard(&placed);
        Ok(shard.map_err(|_| refusal("its index table has no partition for it"))?)
    }
}

impl KeyPart {
    fn param<'v>(&self, value: Option<&'v [u8]>) -> ParamRef<'v> {
        match (value, self.class) {
            (None, _) => ParamRef::Null,
            (Some(digits), ValueClass::Number) => ParamRef::Decimal(digits),
            (Some(bytes), ValueClass::Bytes) => ParamRef::Binary(bytes),
            (Some(text), ValueClass::Text | ValueClass::Timestamp) => ParamRef::Bytes(text),
        }
    }

    /// Evaluates a literal or parameter that is stored in, or compared with, the column. The outer `None`
    /// means that only a server knows the result.
    pub fn evaluate(
        &self,
        source: ValueSource,
        usage: KeyUsage,
        args: &Args<'_>,
    ) -> Option<Option<StoredValue>> {
        // Any type accepts NULL.
        let kind = self.kind.as_ref().unwrap_or(&KeyType::Date);
        let value = match (args.key_value(source, kind, usage).ok()?, &self.kind) {
            // A server may store an implicit default instead.
            (KeyValue::Null, _) => return self.column.nullable.then_some(None),
            (_, None) => return None,
            (KeyValue::Number(n), Some(KeyType::Decimal { scale, .. })) => decimal_text(n, *scale),
            (KeyValue::Number(n), _) => n.to_string().into_bytes(),
            (KeyValue::Time(time), Some(KeyType::DateTime { fsp })) => time.text(*fsp).into_bytes(),
            (KeyValue::Time(time), _) => time.text(0).bytes().take_while(|b| *b != b' ').collect(),
            (KeyValue::Bytes(mut bytes), _) => {
                self.truncate(&mut bytes);
                bytes
            }
        };
        let is_exact = self.column.base_type() != "enum" || self.is_enum_value(&value);
        is_exact.then_some(Some(value))
    }

    /// True if the ENUM has a value with exactly this spelling, and it cannot be taken for an index.
    fn is_enum_value(&self, value: &[u8]) -> bool {
        let is_word = value.first().is_some_and(u8::is_ascii_alphabetic)
            && value
                .iter()
                .all(|b| b.is_ascii_alphanumeric() || b"_-".contains(b));
        let values = self.column.data_type.strip_prefix("enum('");
        let values = values
            .and_then(|v| v.strip_suffix("')"))
            .unwrap_or_default();
        is_word && !values.contains("''") && values.split("','").any(|v| v.as_bytes() == value)
    }
}

fn decimal_text(scaled: i128, scale: u8) -> Vec<u8> {
    let scale = usize::from(scale);
    let sign = if scaled < 0 { "-" } else { "" };
    let digits = format!("{:0width$}", scaled.unsigned_abs(), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let point = if scale == 0 { "" } else { "." };
    format!("{sign}{whole}{point}{fraction}").into_bytes()
}
