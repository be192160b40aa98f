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

/// The tokens of a file, one per line. There are several during a rotation.
pub struct TokenFile {
    /// The token to send: the first.
    pub sent: String,
    /// The tokens to accept: all.
    pub accepted: Vec<String>,
}

fn tokens_in(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty())
}

/// Returns the token that a client sends, given the content of a token file.
pub fn first_in(text: &str) -> &str {
    tokens_in(text).next().unwrap_or_default()
}

/// Like [`read_all`], for a file that must have exactly one secret.
pub fn read(path: &Path) -> Result<String, TokenError> {
    let file = read_all(path)?;
    if file.accepted.len() > 1 {
        return Err(TokenError::Malformed(path.into()));
    }
    Ok(file.sent)
}

/// Reads a token file. Fails if a token is malformed, or if anyone but the owner and the group can read the
/// file. Containers that do not run as root get their secrets through the group.
pub fn read_all(path: &Path) -> Result<TokenFile, TokenError> {
    let failed = |e| TokenError::Io(path.into(), e);
    let text = std::fs::read_to_string(path).map_err(failed)?;
    let accepted = Vec::from_iter(tokens_in(&text).map(String::from));
    let is_valid = |token: &String| {
        token.len() >= TOKEN_CHARS_MIN && token.bytes().all(|b| b.is_ascii_graphic())
    };
    if accepted.is_empty() || !accepted.iter().all(is_valid) {
        return Err(TokenError::Malformed(path.into()));
    }
    let mode = std::fs::metadata(path)
        .map_err(failed)?
        .permissions()
        .mode();
    if mode & 0o027 != 0 {
        return Err(TokenError::Exposed(path.into()));
    }
    let sent = first_in(&text).to_string();
    Ok(TokenFile { sent, accepted })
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
