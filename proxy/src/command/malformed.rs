//! Errors for malformed commands.

use crate::session::ExecError;
use errors::{PrepareError, ProtocolError};

/// ER_MALFORMED_PACKET.
pub(crate) fn malformed() -> ExecError {
    ProtocolError::Malformed.into()
}

/// ER_WRONG_ARGUMENTS.
pub(super) fn malformed_execute(e: wire::Malformed) -> ExecError {
    let detail = e.to_string();
    PrepareError::WrongArguments { detail }.into()
}
