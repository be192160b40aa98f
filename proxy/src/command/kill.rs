//! COM_PROCESS_KILL.

use super::malformed::malformed;
use crate::exec::system::kill::{KillExtent, kill};
use crate::session::{ExecResult, Session};

/// Kills a session by its connection id.
pub(super) async fn run(session: &mut Session, body: &[u8]) -> ExecResult {
    let id = wire::Reader::new(body).u32("session");
    let id = id.map_err(|_| malformed())?;
    kill(session, u64::from(id), KillExtent::Connection).await?;
    Ok(session.ok(0))
}
