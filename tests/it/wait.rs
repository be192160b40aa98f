//! Waiting for a state instead of for a time.

use std::time::{Duration, Instant};

/// Turns a hang into a failure. It is far above what an overloaded machine needs, and no measure of speed.
pub const DEADLINE: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Polls `holds` until it is true. Panics, naming `what`, after [`DEADLINE`].
pub async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let until = Instant::now() + DEADLINE;
    while !holds().await {
        assert!(Instant::now() < until, "timed out waiting until {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
