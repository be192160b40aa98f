//! The input rows and the errors of folded aggregates.

use crate::exec::read::merge::value::Value;
use errors::ReadError;
use wire::Malformed;

/// The reason why a group cannot be folded.
pub(in crate::exec::read::merge) enum FoldError {
    Malformed(Malformed),
    /// Only a server can compute the value. Holds the error for a client that has already received rows.
    Inexact(ReadError),
}

impl From<Malformed> for FoldError {
    fn from(e: Malformed) -> Self {
        Self::Malformed(e)
    }
}

/// A row of a group, as input to the aggregates.
#[derive(Clone, Copy)]
pub(in crate::exec::read::merge) struct FoldedRow<'r> {
    pub bytes: &'r [u8],
    /// The row's last key differs from the previous row's.
    pub is_different: bool,
    /// One of the keys that order rows within the group is NULL.
    pub has_null_key: bool,
}

impl<'r> FoldedRow<'r> {
    /// Wraps a row. `keys` are its sort keys after the group keys.
    pub(in crate::exec::read::merge) fn of(
        bytes: &'r [u8],
        keys: &[Value],
        is_different: bool,
    ) -> Self {
        Self {
            bytes,
            is_different,
            has_null_key: keys.contains(&Value::Null),
        }
    }
}
