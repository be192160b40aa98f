//! Delays and logs failed authentication attempts, to slow down guessing.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Delay before responding to an invalid token or password.
const PAUSE: Duration = Duration::from_millis(500);
/// One in this many failures is logged, starting with the first.
const LOG_EVERY: u64 = 100;

static COUNT: AtomicU64 = AtomicU64::new(0);

/// Counts a failed attempt, logs it if it is due, and sleeps for the delay.
pub(crate) async fn record_failure(at: &str) {
    let before = COUNT.fetch_add(1, Ordering::Relaxed);
    if before.is_multiple_of(LOG_EVERY) {
        let count = before + 1;
        tracing::warn!(at, count, "invalid admin token or password");
    }
    tokio::time::sleep(PAUSE).await;
}
