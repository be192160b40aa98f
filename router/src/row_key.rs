//! Computes the sharding key of a row, which determines its shard.

use crate::args::text_keys::TextKeyCache;
use crate::args::time_zone::SessionZone;
use crate::args::{Args, ParamRef, StringEncoding, ValueContext, ValueSource};
use catalog::{KeyUsage, KeyValue, Sharding, Table, Unroutable};
use errors::{ClientError, PartitionError};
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
    key_in_zone(sharding, (text_keys, SessionZone::UTC), value)
}

/// Like [`key_of`], for a row whose TIMESTAMP values are local times in `zone`.
pub fn key_in_zone<'r>(
    sharding: &Sharding,
    (text_keys, zone): (&TextKeyCache, SessionZone),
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

/// An SQL expression for a quoted TIMESTAMP column as a string in UTC, whatever the session's time zone.
pub fn utc_text(column: &str) -> String {
    // Use epoch seconds: local time is ambiguous when DST ends. The zero value is unchanged.
    let utc = format!("TIMESTAMP '1970-01-01 00:00:00' + INTERVAL UNIX_TIMESTAMP({column}) SECOND");
    format!("IF(UNIX_TIMESTAMP({column}) > 0, CONCAT({utc}), CONCAT({column}))")
}
