//! Where a row belongs, by the values of its sharding key.

use crate::args::text_keys::TextKeys;
use crate::args::{Args, ParamRef, Source, Strings};
use catalog::{KeyValue, Sharding, Unroutable, Use};
use smallvec::SmallVec;
use sql::LexMode;

/// A value that has no place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NotPlaced {
    /// Index in the sharding key.
    pub column: usize,
    /// The value, for people.
    pub value: String,
    /// Why not.
    pub why: Unroutable,
}

/// The sharding key of a row; `value` gives that of a column of the key. What is missing of `text_keys` is
/// noted there: ask a server, and place the row again.
pub fn key_of<'r>(
    sharding: &Sharding,
    text_keys: &TextKeys,
    mut value: impl FnMut(usize) -> ParamRef<'r>,
) -> Result<SmallVec<[KeyValue; 2]>, NotPlaced> {
    let mut key = SmallVec::new();
    for (column, k) in sharding.key.iter().enumerate() {
        let args = Args {
            text: &[],
            tokens: &[],
            mode: LexMode::default(),
            strings: Strings::Stored,
            params: &[value(column)],
            text_keys,
        };
        let placed = args.key_value(Source::Param(0), &k.kind, Use::Store);
        key.push(placed.map_err(|why| NotPlaced {
            column,
            value: args.show(Source::Param(0)),
            why,
        })?);
    }
    Ok(key)
}
