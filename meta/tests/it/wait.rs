//! Helpers that wait for a condition instead of sleeping.

use meta::disk::RedbDisk;
use std::path::Path;
use std::time::{Duration, Instant};

/// Turns a hang into a failure. It is far above what an overloaded machine needs, and does not measure speed.
pub const DEADLINE: Duration = Duration::from_secs(120);

/// Polls `holds` until it is true. Panics, naming `what`, after [`DEADLINE`].
pub async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let until = Instant::now() + DEADLINE;
    while !holds() {
        assert!(Instant::now() < until, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Waits until the tasks of a stopped node have closed the database file in its directory.
pub async fn until_closed(directory: &Path) {
    let file = directory.join("meta.redb");
    let is_open = || RedbDisk::open(&file).is_err_and(|e| e.to_string().contains("in use"));
    eventually("the database file is closed", || !is_open()).await;
}
