//! The audit log file: logins, refused logins, DDL, account changes and selected DML.

use stats::audit::{AuditChain, AuditEntry, AuditEvent};
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// Capacity of the queue of unwritten events.
const WAITING_MAX: usize = 10_000;

/// A handle to the audit log. Dropping it stops the writer thread.
#[derive(Debug)]
pub(super) struct AuditLog {
    events: SyncSender<AuditEntry>,
    /// Number of dropped events, which is reported with the next event written.
    dropped: Arc<AtomicU64>,
}

impl AuditLog {
    /// Opens or creates the file and continues its hash chain.
    pub(super) fn open(path: &Path, bytes_max: u64) -> io::Result<Self> {
        let (chain, complete_len) = end_of(path)?;
        let file = open(path)?;
        if file.metadata()?.len() > complete_len {
            file.set_len(complete_len)?;
        }
        let mut out = Output {
            chain,
            file,
            path: path.to_path_buf(),
            bytes_max,
            dropped: Arc::default(),
        };
        let dropped = out.dropped.clone();
        let (events, waiting) = sync_channel(WAITING_MAX);
        let thread = std::thread::Builder::new().name("audit-log".to_string());
        thread.spawn(move || out.write_all(&waiting))?;
        Ok(Self { events, dropped })
    }

    /// Queues an event without blocking.
    pub(super) fn put(&self, entry: AuditEntry) {
        if self.events.try_send(entry).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

fn open(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.create(true).append(true).mode(0o600).open(path)
}

/// Returns the end of a file's hash chain and the length of its complete lines; a power loss may have torn
/// the last line. If the last complete line is damaged, a new chain starts, which verification reports.
fn end_of(path: &Path) -> io::Result<(AuditChain, u64)> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Default::default()),
        Err(e) => return Err(e),
    };
    let mut last = Vec::new();
    let mut complete_len = 0;
    let mut line = Vec::new();
    let mut lines = BufReader::new(file);
    while lines.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
        complete_len += line.len() as u64;
        std::mem::swap(&mut last, &mut line);
        line.clear();
    }
    let last = String::from_utf8_lossy(&last).trim_end().to_string();
    let chain = AuditChain::resume_after(&last).map(|(_, chain)| chain);
    Ok((chain.unwrap_or_default(), complete_len))
}

struct Output {
    chain: AuditChain,
    file: File,
    path: PathBuf,
    /// Size at which the file is rotated; 0 for never.
    bytes_max: u64,
    dropped: Arc<AtomicU64>,
}

impl Output {
    fn write_all(&mut self, events: &Receiver<AuditEntry>) {
        while let Ok(entry) = events.recv() {
            let dropped = self.dropped.swap(0, Ordering::Relaxed);
            if dropped > 0 {
                let gap = AuditEntry {
                    event: AuditEvent::Dropped,
                    user: String::new(),
                    host: String::new(),
                    session: 0,
                    text: format!("{dropped} events"),
                    error: None,
                    dml: None,
                    ..entry.clone()
                };
                self.write(gap, dropped);
            }
            self.write(entry, 1);
        }
    }

    /// Writes an entry that represents `stands_for` events. If the write fails, they count as dropped.
    fn write(&mut self, entry: AuditEntry, stands_for: u64) {
        let mut next = self.chain.clone();
        let line = next.add(entry);
        match self.append(&line) {
            Ok(()) => self.chain = next,
            Err(error) => {
                let before = self.dropped.fetch_add(stands_for, Ordering::Relaxed);
                if before == 0 {
                    let file = self.path.display();
                    tracing::error!(%error, %file, "cannot write the audit log");
                }
            }
        }
    }

    fn append(&mut self, line: &str) -> io::Result<()> {
        let ours = self.file.metadata()?;
        let there = std::fs::metadata(&self.path).ok();
        if there.is_none_or(|t| (t.dev(), t.ino()) != (ours.dev(), ours.ino())) {
            // The file was moved away, for example by logrotate.
            self.file = open(&self.path)?;
        } else if self.bytes_max > 0 && ours.len() >= self.bytes_max {
            let mut previous = self.path.clone().into_os_string();
            previous.push(".1");
            std::fs::rename(&self.path, previous)?;
            self.file = open(&self.path)?;
        }
        let before = self.file.metadata()?.len();
        self.file.write_all(line.as_bytes()).inspect_err(|_| {
            let _ = self.file.set_len(before);
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_line_does_not_break_the_chain() {
        let name = format!("shardwright-audit-{}", std::process::id());
        let path = std::env::temp_dir().join(name);
        let entry = |user: &str| AuditEntry {
            number: 0,
            at: String::new(),
            event: AuditEvent::Login,
            user: user.to_string(),
            host: String::new(),
            session: 1,
            text: String::new(),
            error: None,
            dml: None,
            previous: String::new(),
        };
        let mut chain = AuditChain::default();
        let lines = [entry("a"), entry("b")].map(|e| chain.add(e));
        std::fs::write(&path, lines.concat() + &lines[1][..30]).unwrap();
        let (found, complete_len) = end_of(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        assert_eq!((found, complete_len), (chain, lines.concat().len() as u64));
    }
}
