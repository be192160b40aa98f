//! COM_STMT_CLOSE, which has no response.

use crate::exec::backend::cursor::close_cursor;
use crate::session::{Outcome, Session};

/// Deallocates a prepared statement and closes its cursor.
pub(super) fn run(session: &mut Session, body: &[u8]) -> Outcome {
    let id = wire::command::execute::statement_id(body).ok();
    if let Some(statement) = id.and_then(|id| session.client.statements.remove(id)) {
        close_cursor(&session.client, &mut session.branches, &statement);
    }
    Outcome::quiet()
}
