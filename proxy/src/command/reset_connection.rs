//! COM_RESET_CONNECTION.

use crate::session::{Outcome, Session};

/// Resets the session to its state after login.
pub(super) async fn run(s: &mut Session) -> Outcome {
    s.reset().await;
    s.ok(0)
}
