//! COM_PROCESS_KILL.

use super::malformed::malformed;
use crate::exec::kill::kill;
use crate::session::{Done, Outcome, Session};
use wire::reply::OkPacket;

/// Ends a session by its number.
pub(super) async fn run(s: &mut Session, body: &[u8]) -> Done {
    let id = wire::Reader::new(body).u32("session");
    let id = id.map_err(|_| malformed())?;
    kill(s, u64::from(id), false).await?;
    s.put_ok(OkPacket::default(), 0);
    Ok(Outcome::nothing())
}
