//! The error with which an invalid admin command is refused.

use catalog::Rejected;
use meta_client::MetaError;

/// Builds the error for a command that is refused because of `why`.
pub(crate) fn refused(why: impl ToString) -> MetaError {
    Rejected::Invalid(why.to_string()).into()
}
