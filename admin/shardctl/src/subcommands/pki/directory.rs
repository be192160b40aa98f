//! The directory of `shardctl pki`. Files are replaced atomically, and only certificates are readable by all.

use std::fs::{DirBuilder, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// An open directory, locked against concurrent runs.
pub(super) struct PkiDirectory {
    path: PathBuf,
    /// `None` in a dry run.
    lock: Option<std::fs::File>,
    /// Names of the files that were written, or would be in a dry run.
    pub(super) written: Vec<String>,
}

impl PkiDirectory {
    /// Opens the directory, creating it unless this is a dry run.
    pub(super) fn open(path: &Path, dry_run: bool) -> Result<Self, String> {
        let open = || {
            DirBuilder::new().recursive(true).mode(0o700).create(path)?;
            std::fs::File::open(path)
        };
        let lock = (!dry_run).then(open).transpose();
        let lock = lock.map_err(|e| format!("{}: {e}", path.display()))?;
        // Some network file systems have no locks; only a lock that is held is an obstacle.
        if let Some(Err(std::fs::TryLockError::WouldBlock)) = lock.as_ref().map(|f| f.try_lock()) {
            let path = path.display();
            return Err(format!("another shardctl is writing to {path}; try again"));
        }
        Ok(Self {
            path: path.to_path_buf(),
            lock,
            written: Vec::new(),
        })
    }

    /// Prefixes a message with the path of a file.
    pub(super) fn error(&self, file: &str, what: impl std::fmt::Display) -> String {
        format!("{}: {what}", self.path.join(file).display())
    }

    /// Returns the contents of a file, or `None` if it does not exist.
    pub(super) fn read(&self, file: &str) -> Result<Option<String>, String> {
        match std::fs::read_to_string(self.path.join(file)) {
            Ok(text) => Ok(Some(text)),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            Err(e) => Err(self.error(file, e)),
        }
    }

    /// Creates or replaces a file.
    pub(super) fn write(&mut self, file: &str, text: &str) -> Result<(), String> {
        self.written.push(file.to_string());
        if self.lock.is_none() {
            return Ok(());
        }
        let mode = if file.ends_with(".pem") { 0o644 } else { 0o600 };
        let new = self.path.join(format!(".{file}.new"));
        let replace = || {
            // An interrupted run may have left it.
            let _ = std::fs::remove_file(&new);
            let mut options = OpenOptions::new();
            let mut out = options.write(true).create_new(true).mode(mode).open(&new)?;
            out.write_all(text.as_bytes())?;
            out.sync_all()?;
            std::fs::rename(&new, self.path.join(file))
        };
        replace().map_err(|e| self.error(file, e))
    }
}
