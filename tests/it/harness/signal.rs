//! Signals to the processes of a test.

use crate::harness::wait::DEADLINE;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// Sends a signal, such as `-9`. After `-STOP`, waits until the process has stopped: on a busy machine its
/// threads run on for milliseconds, which is enough to answer a request.
pub fn signal(name: &str, pid: i32) {
    let sent = Command::new("kill").args([name, &pid.to_string()]).status();
    assert!(sent.unwrap().success());
    let until = Instant::now() + DEADLINE;
    while name == "-STOP" && has_live_threads(pid) {
        assert!(Instant::now() < until, "process {pid} does not stop");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Returns true if a thread is running or can be woken up.
fn has_live_threads(pid: i32) -> bool {
    let Ok(threads) = std::fs::read_dir(format!("/proc/{pid}/task")) else {
        return false;
    };
    threads.flatten().any(|thread| {
        // A thread that has just exited has no stat file.
        let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        stat.rsplit_once(") ")
            .is_some_and(|(_, state)| state.starts_with(['R', 'S']))
    })
}

/// A stopped process, which is resumed on drop.
pub struct Frozen(i32);

impl Frozen {
    /// Stops the quickstart server whose files are in `dir`.
    pub fn server_in(dir: &Path) -> Frozen {
        let pid = std::fs::read_to_string(dir.join("pid")).unwrap();
        Frozen::process(pid.trim().parse().unwrap())
    }

    /// Stops any process.
    pub fn process(pid: i32) -> Frozen {
        signal("-STOP", pid);
        Frozen(pid)
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        signal("-CONT", self.0);
    }
}
