//! Files and directories that hold password hashes. As with tokens, only the owner and the group may have
//! access: containers that do not run as root reach their volumes through the group.

use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// The permission bits of users other than the owner and the group.
const OTHERS: u32 = 0o007;

/// Returns true if users other than the owner and the group may access a file or directory.
pub fn is_exposed(path: &Path) -> bool {
    path.metadata()
        .is_ok_and(|found| found.permissions().mode() & OTHERS != 0)
}

/// Closes a file or directory to other users, if it exists. A failure is only logged: some file systems have
/// no permissions.
pub fn restrict(path: &Path) {
    if let Err(error) = try_restrict(path) {
        tracing::warn!(path = %path.display(), %error, "cannot protect a file with password hashes");
    }
}

fn try_restrict(path: &Path) -> io::Result<()> {
    if !is_exposed(path) {
        return Ok(());
    }
    let mode = path.metadata()?.permissions().mode();
    std::fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS))
}

/// Opens a file for writing without truncating it, and closes it to other users. Creates it if necessary.
pub fn open(path: &Path) -> io::Result<File> {
    restrict(path);
    OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)
}

/// Creates a directory and its parents, closed to other users. Closes an existing one if this user may.
pub fn create_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o770).create(path)?;
    // The directory may belong to another host's user on shared storage.
    let _ = try_restrict(path);
    Ok(())
}
