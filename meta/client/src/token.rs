//! The cluster token, which authorizes reading and changing the catalog.

use std::io::Write;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Minimum length of a token.
const TOKEN_CHARS_MIN: usize = 16;
/// Length of a generated token, in bytes.
const TOKEN_BYTES: usize = 32;

/// Why a token file is unusable.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The file cannot be read or written.
    #[error("{0}: {1}")]
    Io(PathBuf, std::io::Error),
    /// The token is too short or has characters other than printable ASCII.
    #[error(
        "{0}: a token must have at least {TOKEN_CHARS_MIN} letters and digits; create one with: \
         openssl rand -hex 32"
    )]
    Malformed(PathBuf),
    /// The group can write the file, or other users can access it.
    #[error("{0}: the token file is accessible to other users; run: chmod 640 {0}")]
    Exposed(PathBuf),
    /// No random token can be generated.
    #[error(transparent)]
    Generate(#[from] crate::MetaError),
}

/// Reads a token file. Fails if the token is malformed, or if anyone but the owner and the group can read the
/// file. Containers that do not run as root get their secrets through the group.
pub fn read(path: &Path) -> Result<String, TokenError> {
    let failed = |e| TokenError::Io(path.into(), e);
    let text = std::fs::read_to_string(path).map_err(failed)?;
    let token = text.trim();
    if token.len() < TOKEN_CHARS_MIN || !token.bytes().all(|b| b.is_ascii_graphic()) {
        return Err(TokenError::Malformed(path.into()));
    }
    let mode = std::fs::metadata(path)
        .map_err(failed)?
        .permissions()
        .mode();
    if mode & 0o027 != 0 {
        return Err(TokenError::Exposed(path.into()));
    }
    Ok(token.to_string())
}

/// Returns a new random token.
pub fn generate() -> Result<String, TokenError> {
    Ok(crate::request::random_hex(TOKEN_BYTES)?)
}

/// Reads a token file, first creating it with a random token if it does not exist.
pub fn read_or_create(path: &Path) -> Result<String, TokenError> {
    if !path.exists() {
        let token = generate()?;
        let mut options = std::fs::OpenOptions::new();
        let file = options.write(true).create_new(true).mode(0o600).open(path);
        file.and_then(|mut f| writeln!(f, "{token}"))
            .map_err(|e| TokenError::Io(path.into(), e))?;
    }
    read(path)
}
