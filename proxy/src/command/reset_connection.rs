//! COM_RESET_CONNECTION.

use crate::session::{Outcome, Session};

/// Resets the session to its state after login.
pub(super) async fn run(session: &mut Session) -> Outcome {
    session.reset().await;
    session.ok(0)
}
