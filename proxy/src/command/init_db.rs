//! COM_INIT_DB.

use crate::session::{ExecResult, Session};
use errors::NameError;

/// Sets the current database.
pub(super) fn run(s: &mut Session, body: &[u8]) -> ExecResult {
    let name = std::str::from_utf8(body).map_err(|_| NameError::DatabaseNotUtf8)?;
    s.client.counters.questions += 1;
    s.client.counters.count(&"change_db".into());
    s.use_database(name)?;
    Ok(s.ok_with_database(0))
}
