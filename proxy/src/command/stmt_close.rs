//! COM_STMT_CLOSE, which has no response.

use crate::exec::backend::cursor::close_cursor;
use crate::session::Outcome;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;

/// Deallocates a prepared statement and closes its cursor.
pub(super) fn run(client: &mut ClientState, branches: &mut Branches, body: &[u8]) -> Outcome {
    let id = wire::command::execute::statement_id(body).ok();
    if let Some(statement) = id.and_then(|id| client.statements.remove(id)) {
        close_cursor(client, branches, &statement);
    }
    Outcome::quiet()
}
