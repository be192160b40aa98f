//! Finds and signals processes. Servers are recognized by their command lines, not by their PID files: a
//! server that is starting has none yet, and its directory may have been deleted.

use std::path::{Path, PathBuf};

/// A running server, or the shell that restarts a MySQL server.
pub(super) struct ServerProcess {
    pub(super) pid: i32,
    /// The server's own directory, which contains its data directory.
    pub(super) dir: PathBuf,
    is_postgres: bool,
}

impl ServerProcess {
    /// Returns the servers of all quickstarts on this machine, except those in its containers.
    pub(super) fn all() -> impl Iterator<Item = ServerProcess> {
        let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
        let own_depth = namespace_depth("self");
        entries
            .filter_map(|entry| Self::of(entry.file_name().to_str()?.parse().ok()?))
            // In a container, the same path names another directory.
            .filter(move |server| namespace_depth(&server.pid.to_string()) == own_depth)
    }

    /// Returns `None` if there is no such process, or if it is not a server.
    fn of(pid: i32) -> Option<ServerProcess> {
        let command_line = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
        let mut words = command_line.split('\0');
        let is_postgres = Path::new(words.next()?).ends_with("postgres");
        let dir = if is_postgres {
            let data_dir = words.skip_while(|word| *word != "-D").nth(1)?;
            data_dir.strip_suffix("/data")?
        } else {
            let pid_file = words.find_map(|word| word.strip_prefix("--pid-file="))?;
            pid_file.strip_suffix("/pid")?
        };
        Some(ServerProcess {
            pid,
            dir: dir.into(),
            is_postgres,
        })
    }

    /// Makes the server exit, without waiting for it.
    pub(super) fn request_stop(&self) {
        if self.is_postgres {
            // A fast shutdown: on SIGTERM, it would wait for its clients.
            signal(self.pid, libc::SIGINT);
        } else if has_pid_file(&self.dir) {
            signal_with_group(self.pid, libc::SIGTERM);
        } else {
            // SIGTERM can hang a server that is starting or has lost its files. Neither has anything to save.
            signal_with_group(self.pid, libc::SIGKILL);
        }
    }
}

/// Returns true if a server is running or starting.
pub(super) fn has_process(server_dir: &Path) -> bool {
    ServerProcess::all().any(|process| process.dir == server_dir)
}

/// Returns true if a running server has written its PID file.
pub(super) fn has_pid_file(server_dir: &Path) -> bool {
    let text = std::fs::read_to_string(server_dir.join("pid")).unwrap_or_default();
    let process = text.trim().parse().ok().and_then(ServerProcess::of);
    // The PID may have been reused by another process.
    process.is_some_and(|process| process.dir == server_dir)
}

/// Returns the number of PID namespaces in which a process is visible. `process` is its name in `/proc`.
fn namespace_depth(process: &str) -> Option<usize> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let pids = status
        .lines()
        .find_map(|line| line.strip_prefix("NSpid:"))?;
    Some(pids.split_whitespace().count())
}

/// Returns true if the process exists and is not just a zombie.
pub(super) fn is_running(pid: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let state = stat
        .rsplit(')')
        .next()
        .and_then(|s| s.trim().chars().next());
    // The main thread is already a zombie while other threads, which hold the files and locks, are still
    // exiting.
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
    // Signal 0 only checks that the process exists, and that it is ours.
    signal(pid, 0) && (!matches!(state, Some('Z') | None) || threads > 1)
}

/// Sends SIGTERM to a process.
pub(super) fn terminate(pid: i32) {
    signal(pid, libc::SIGTERM);
}

/// Returns true if the signal was sent.
#[allow(unsafe_code)]
fn signal(pid: i32, number: i32) -> bool {
    // SAFETY: sending a signal involves no memory.
    pid > 0 && unsafe { libc::kill(pid, number) } == 0
}

/// Also signals the group that the process leads, if any: a shell may just have restarted its server.
#[allow(unsafe_code)]
fn signal_with_group(pid: i32, number: i32) {
    // SAFETY: sending a signal involves no memory.
    let leads_a_group = pid > 1 && unsafe { libc::killpg(pid, number) } == 0;
    if !leads_a_group {
        signal(pid, number);
    }
}
