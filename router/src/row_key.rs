//! Computes the sharding key of a row, which determines its shard.

use crate::args::text_keys::TextKeyCache;
use crate::args::{Args, ParamRef, StringEncoding, ValueSource};
use catalog::{KeyUsage, KeyValue, Sharding, Unroutable};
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

/// Computes the sharding key of a row; `value` returns the value of the key column with a given index. String
/// keys that `text_keys` lacks are recorded there: resolve them on a server, then call this again.
pub fn key_of<'r>(
    sharding: &Sharding,
    text_keys: &TextKeyCache,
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
