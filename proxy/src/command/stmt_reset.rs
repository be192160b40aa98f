//! COM_STMT_RESET.

use super::malformed::malformed_execute;
use crate::exec::backend::cursor::close_cursor;
use crate::session::{ExecResult, Session};

/// Discards a statement's long data and closes its cursor.
pub(super) fn run(session: &mut Session, body: &[u8]) -> ExecResult {
    let id = wire::command::execute::statement_id(body).map_err(malformed_execute)?;
    let statement = session.client.statements.get(id, "mysqld_stmt_reset")?;
    session.client.statements.long.forget(statement.id);
    close_cursor(&session.client, &mut session.branches, &statement);
    Ok(session.ok(0))
}
