//! The encoding of stored files: zstd, then optionally AES-256-GCM. No I/O but reading the key.
//!
//! An encrypted file is a random 12-byte nonce, the ciphertext and the tag. The file's path is the associated
//! data, so that files cannot be swapped.
//!
//! A manifest stays readable. It ends with a skippable zstd frame that holds an HMAC-SHA256 of its path and
//! its other bytes.

use crate::error::{BackupError, failed, refused};
use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac::{self, HMAC_SHA256};
use meta_client::token::{self, TokenError};
use std::path::Path;

/// Faster than a server produces rows.
const COMPRESSION_LEVEL: i32 = 1;

/// The header of a skippable zstd frame with [`TAG_BYTES`] of content.
const TAG_FRAME: [u8; 8] = [0x50, 0x2A, 0x4D, 0x18, TAG_BYTES as u8, 0, 0, 0];
const TAG_BYTES: usize = 32;

/// The content of a key file.
pub(super) struct MasterKey(Vec<u8>);

/// The keys of one repository.
pub(super) struct EncryptionKey {
    cipher: RandomizedNonceKey,
    manifests: hmac::Key,
    /// Identifies the key without revealing it.
    pub fingerprint: String,
}

impl MasterKey {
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
        let bytes = hex::decode(text).unwrap_or_default();
        if bytes.len() != AES_256_GCM.key_len() {
            return refused(format!(
                "{shown} is not a key; create one with: openssl rand -hex 32"
            ));
        }
        Ok(Self(bytes))
    }

    /// Derives the keys for the cluster with this fingerprint. They fit no file of another cluster, and none
    /// of a repository that claims to have unauthenticated manifests.
    pub(super) fn derive(&self, cluster: &str) -> Result<EncryptionKey, BackupError> {
        let master = hmac::Key::new(HMAC_SHA256, &self.0);
        let derive =
            |purpose| hmac::sign(&master, format!("backup {purpose} {cluster}").as_bytes());
        Ok(EncryptionKey {
            cipher: RandomizedNonceKey::new(&AES_256_GCM, derive("files").as_ref())
                .map_err(failed)?,
            manifests: hmac::Key::new(HMAC_SHA256, derive("manifests").as_ref()),
            fingerprint: hex::encode(derive("fingerprint")),
        })
    }
}

impl EncryptionKey {
    /// Appends the authentication tag to a compressed manifest.
    pub(super) fn sign_manifest(&self, path: &str, bytes: &mut Vec<u8>) {
        let tag = hmac::sign(&self.manifests, &signed_message(path, bytes));
        bytes.extend_from_slice(&TAG_FRAME);
        bytes.extend_from_slice(tag.as_ref());
    }

    /// Returns false if `bytes` are not what [`Self::sign_manifest`] made for this path.
    pub(super) fn accepts_manifest(&self, path: &str, bytes: &[u8]) -> bool {
        let key = &self.manifests;
        let Some((framed, tag)) = bytes.split_last_chunk::<TAG_BYTES>() else {
            return false;
        };
        framed
            .strip_suffix(&TAG_FRAME)
            .is_some_and(|content| hmac::verify(key, &signed_message(path, content), tag).is_ok())
    }
}

fn signed_message(path: &str, content: &[u8]) -> Vec<u8> {
    [path.as_bytes(), b"\0", content].concat()
}

pub(super) fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}

pub(crate) fn compress(content: &[u8]) -> Result<Vec<u8>, BackupError> {
    let mut compressor = zstd::bulk::Compressor::new(COMPRESSION_LEVEL).map_err(failed)?;
    compressor.include_checksum(true).map_err(failed)?;
    compressor.compress(content).map_err(failed)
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
