//! The encoding of stored files: zstd, then optionally AES-256-GCM. No I/O but reading the key.
//!
//! An encrypted file is a random 12-byte nonce, the ciphertext and the tag. The file's path is the associated
//! data, so that files cannot be swapped.

use crate::error::{BackupError, failed, refused};
use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::digest::{SHA256, digest};
use meta_client::token::{self, TokenError};
use std::io::Write;
use std::path::Path;

/// Faster than a server produces rows.
const COMPRESSION_LEVEL: i32 = 1;

/// An encryption key.
pub(super) struct EncryptionKey {
    cipher: RandomizedNonceKey,
    /// Identifies the key without revealing it.
    pub fingerprint: String,
}

impl EncryptionKey {
    /// Reads a file with 64 hexadecimal digits.
    pub(super) fn read(path: &Path) -> Result<Self, BackupError> {
        let shown = path.display();
        let text = match token::read(path) {
            Ok(text) => text,
            Err(TokenError::Malformed(_)) => String::new(),
            Err(TokenError::Exposed(_)) => {
                return refused(format!(
                    "the key file is accessible to other users; run: chmod 640 {shown}"
                ));
            }
            Err(error) => return refused(format!("cannot read the key file {error}")),
        };
        let byte = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
        let bytes: Option<Vec<u8>> = (0..text.len()).step_by(2).map(byte).collect();
        let bytes = bytes.unwrap_or_default();
        let Ok(cipher) = RandomizedNonceKey::new(&AES_256_GCM, &bytes) else {
            return refused(format!(
                "{shown} is not a key; create one with: openssl rand -hex 32"
            ));
        };
        let fingerprint = sha256(&[b"backup key ", &bytes[..]].concat());
        Ok(Self {
            cipher,
            fingerprint,
        })
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(super) fn sha256(bytes: &[u8]) -> String {
    hex(digest(&SHA256, bytes).as_ref())
}

pub(crate) fn compress(content: &[u8]) -> Result<Vec<u8>, BackupError> {
    let mut encoder = zstd::Encoder::new(Vec::new(), COMPRESSION_LEVEL).map_err(failed)?;
    encoder.include_checksum(true).map_err(failed)?;
    encoder.write_all(content).map_err(failed)?;
    encoder.finish().map_err(failed)
}

pub(super) fn encode(
    key: Option<&EncryptionKey>,
    path: &str,
    content: &[u8],
) -> Result<Vec<u8>, BackupError> {
    let mut bytes = compress(content)?;
    let Some(key) = key else { return Ok(bytes) };
    let nonce = key
        .cipher
        .seal_in_place_append_tag(Aad::from(path), &mut bytes);
    let nonce = nonce.map_err(|_| failed(format!("cannot encrypt {path}")))?;
    let nonce: &[u8; NONCE_LEN] = nonce.as_ref();
    Ok([nonce, &bytes[..]].concat())
}

/// Returns `None` if the bytes are not what [`encode`] made for this key and path.
pub(super) fn decode(
    key: Option<&EncryptionKey>,
    path: &str,
    mut bytes: Vec<u8>,
) -> Option<Vec<u8>> {
    let compressed: &[u8] = match key {
        None => &bytes,
        Some(key) => {
            let (nonce, sealed) = bytes.split_at_mut_checked(NONCE_LEN)?;
            let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
            key.cipher
                .open_in_place(nonce, Aad::from(path), sealed)
                .ok()?
        }
    };
    zstd::decode_all(compressed).ok()
}
