//! Errors for commands that cannot be read.

use crate::session::Stop;
use errors::{PrepareError, ProtocolError};

/// ER_MALFORMED_PACKET.
pub(crate) fn malformed() -> Stop {
    ProtocolError::Malformed.into()
}

/// ER_WRONG_ARGUMENTS.
pub(super) fn malformed_execute(e: wire::Malformed) -> Stop {
    let detail = e.to_string();
    PrepareError::WrongArguments { detail }.into()
}
