//! COM_INIT_DB.

use crate::session::{ExecResult, Session};
use errors::NameError;

/// Sets the current database.
pub(super) fn run(session: &mut Session, body: &[u8]) -> ExecResult {
    let name = std::str::from_utf8(body).map_err(|_| NameError::DatabaseNotUtf8)?;
    session.client.counters.questions += 1;
    session.client.counters.count(&"change_db".into());
    session.use_database(name)?;
    Ok(session.ok_with_database(0))
}
