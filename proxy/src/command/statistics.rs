//! COM_STATISTICS.

use crate::session::{Outcome, Session};

/// Sends the status line that `mysqladmin status` shows.
pub(super) fn run(session: &mut Session) -> Outcome {
    let r = &session.worker.shared.registry;
    let text = format!("Uptime: {}  Threads: {}", r.now_ms() / 1000, r.count());
    session.io.put(text.as_bytes());
    Outcome::quiet()
}
