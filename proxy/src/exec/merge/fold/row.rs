//! What the aggregates of a fold are given, and why they may not take it.

use crate::exec::merge::value::Value;
use errors::ReadError;
use wire::Malformed;

/// Why a group cannot be folded.
pub(in crate::exec::merge) enum FoldError {
    Malformed(Malformed),
    /// Only a server can compute it: the error for a client that has rows already.
    Beyond(ReadError),
}

impl From<Malformed> for FoldError {
    fn from(e: Malformed) -> Self {
        Self::Malformed(e)
    }
}

/// A row of a group.
#[derive(Clone, Copy)]
pub(in crate::exec::merge) struct FoldedRow<'r> {
    pub bytes: &'r [u8],
    /// Its last key is another than that of the row before.
    pub is_different: bool,
    /// One of the keys by which rows come within a group is NULL.
    pub has_null_key: bool,
}

impl<'r> FoldedRow<'r> {
    /// With the `keys` behind those of its group.
    pub(in crate::exec::merge) fn of(bytes: &'r [u8], keys: &[Value], is_different: bool) -> Self {
        Self {
            bytes,
            is_different,
            has_null_key: keys.contains(&Value::Null),
        }
    }
}
