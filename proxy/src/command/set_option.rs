//! COM_SET_OPTION: enables or disables multi-statement queries.

use crate::session::{ExecResult, Outcome, Session};
use errors::ProtocolError;
use wire::command::set_option;

/// Sets the session's multi-statement option.
pub(super) fn run(session: &mut Session, body: &[u8]) -> ExecResult {
    let on = set_option::multi_statements(body);
    session.client.multi_statements = on.map_err(|_| ProtocolError::UnknownOption)?;
    let status = session.status();
    let outcome = if session.client.class.deprecate_eof {
        session.ok(0)
    } else {
        session.io.put_with(|b| wire::reply::put_eof(b, 0, status));
        Outcome::quiet()
    };
    Ok(Outcome {
        row_count: Some(-1),
        ..outcome
    })
}
