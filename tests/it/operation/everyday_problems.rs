//! The dashboard leads from the Overview to the cause of everyday problems, in the production shape.
//! `tests/clients/problems.js` plants them and drives the browser.

use super::dashboard::browse;
use crate::harness::cluster::Cluster;
use crate::harness::wait::DEADLINE;

/// Plants the `problems` (names with commas, or `all`) through one proxy, and looks for them on the other.
pub fn find_causes(name: &str, server_options: &[&str], problems: &str) {
    let shape = ["--replicas", "1", "--meta", "1"];
    let first = Cluster::start(name, 2, &[&shape[..], server_options].concat());
    // The defaults, which a quickstart and the harness change.
    first.set("slow_log.threshold_ms", "1000");
    first.set("slow_log.samples_per_second_max", "10");
    // Nothing fails here, so a process that does not respond is only waiting for the CPU.
    first.set("fence_after_ms", "3600000");
    first.set("lease_ms", "60000");
    // This reconnects the replicas. MySQL would not let them log in while the second proxy's CREATE USER
    // waits for them, until the new timeout has passed.
    if !server_options.contains(&"--server") {
        first.set("failover_after_ms", &DEADLINE.as_millis().to_string());
    }
    let second = first.join(&format!("{name}-proxy"), &[]);
    let port = second.port.to_string();
    browse(
        "problems.js",
        &first,
        &[("PORT", &port), ("PROBLEMS", problems)],
    );
    second.stop();
    first.stop();
}

#[test]
fn the_error_of_a_bad_release_is_found() {
    find_causes("bad-release", &[], "bad_release");
}

#[test]
fn simultaneous_problems_are_found() {
    find_causes("problems", &[], "all");
}
