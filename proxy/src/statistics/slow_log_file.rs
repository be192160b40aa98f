//! The slow log file. A dedicated thread writes it, so a full or hung disk loses entries, which are counted,
//! but never delays a statement.

use stats::SlowStatement;
use stats::config::SlowLogFormat;
use stats::slow_log::{HEAD, lines};
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

/// Capacity of the queue of unwritten statements.
const WAITING_MAX: usize = 1_000;
/// Minimum interval between warnings about write failures.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A handle to the slow log file.
#[derive(Debug)]
pub(super) struct LogFile(SyncSender<Arc<SlowStatement>>);

impl LogFile {
    /// Opens or creates the file and starts the writer thread, which stops when the handle is dropped. `lost`
    /// counts the statements that could not be written.
    pub(super) fn open(
        path: &Path,
        format: SlowLogFormat,
        bytes_max: u64,
        lost: Arc<AtomicU64>,
    ) -> io::Result<Self> {
        let mut out = Output {
            file: open(path)?,
            path: path.to_path_buf(),
            format,
            bytes_max,
            lost,
        };
        let (sender, statements) = sync_channel(WAITING_MAX);
        let thread = std::thread::Builder::new().name("slow-log".to_string());
        thread.spawn(move || out.write_all(&statements))?;
        Ok(Self(sender))
    }

    /// Queues a statement. Returns false if the queue is full.
    pub(super) fn put(&self, statement: Arc<SlowStatement>) -> bool {
        self.0.try_send(statement).is_ok()
    }
}

fn open(path: &Path) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;
    // Only administrators may read the statements.
    let mut options = OpenOptions::new();
    options.create(true).append(true).mode(0o640).open(path)
}

struct Output {
    file: File,
    path: PathBuf,
    format: SlowLogFormat,
    bytes_max: u64,
    lost: Arc<AtomicU64>,
}

impl Output {
    fn write_all(&mut self, statements: &Receiver<Arc<SlowStatement>>) {
        let mut warned_at = None::<Instant>;
        while let Ok(statement) = statements.recv() {
            let Err(error) = self.write(&statement) else {
                continue;
            };
            let lost = self.lost.fetch_add(1, Ordering::Relaxed) + 1;
            if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                let file = self.path.display();
                tracing::warn!(%error, %file, lost, "cannot write the slow log");
                warned_at = Some(Instant::now());
            }
        }
    }

    fn write(&mut self, statement: &SlowStatement) -> io::Result<()> {
        self.rotate_if_needed()?;
        let mut lines = lines(statement, self.format);
        let before = self.file.metadata()?.len();
        if before == 0 && self.format == SlowLogFormat::Mysql {
            lines.insert_str(0, HEAD);
        }
        self.file.write_all(lines.as_bytes()).inspect_err(|_| {
            // A partial entry would be parsed as part of the next one.
            let _ = self.file.set_len(before);
        })
    }

    /// Switches to a new file if the current one was moved away or has reached its size limit.
    fn rotate_if_needed(&mut self) -> io::Result<()> {
        let ours = self.file.metadata()?;
        let there = std::fs::metadata(&self.path).ok();
        let same = there.is_some_and(|t| (t.dev(), t.ino()) == (ours.dev(), ours.ino()));
        if same && self.bytes_max > 0 && ours.len() >= self.bytes_max {
            let mut old = self.path.clone().into_os_string();
            old.push(".1");
            std::fs::rename(&self.path, old)?;
        } else if same {
            return Ok(());
        }
        self.file = open(&self.path)?;
        Ok(())
    }
}
