//! COM_STATISTICS.

use crate::session::{Outcome, Session};

/// Sends the status line that `mysqladmin status` shows.
pub(super) fn run(s: &mut Session) -> Outcome {
    let r = &s.worker.shared.registry;
    let text = format!("Uptime: {}  Threads: {}", r.now_ms() / 1000, r.count());
    s.io.put(text.as_bytes());
    Outcome::quiet()
}
