//! COM_STATISTICS.

use crate::session::Outcome;
use crate::session::client_io::ClientIo;
use crate::worker::Worker;

/// Sends the status line that `mysqladmin status` shows.
pub(super) fn run(worker: &Worker, io: &mut ClientIo) -> Outcome {
    let registry = &worker.shared.registry;
    let text = format!(
        "Uptime: {}  Threads: {}",
        registry.now_ms() / 1000,
        registry.count()
    );
    io.put(text.as_bytes());
    Outcome::quiet()
}
