//! The on-disk encoding of values: JSON with a checksum, a length and a format version.
//!
//! ```text
//! | crc32 u32 | length u32 | format u32 | length bytes of JSON |
//! ```
//! The checksum covers everything after it. A value that is truncated, corrupted or in another format version
//! is an error, and is never used in part.

use catalog::format::{LATEST_FORMAT, OLDEST_FORMAT};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The lowest format version that this release reads.
const FORMAT: u32 = version_of(OLDEST_FORMAT);
/// The highest format version that this release reads.
const FORMAT_MAX: u32 = version_of(LATEST_FORMAT);
const HEADER_LEN: usize = 12;

/// The format version grows with the catalog format, so that a release refuses the log entries and snapshots
/// that it would misread.
const fn version_of(catalog_format: u32) -> u32 {
    catalog_format + 4
}

/// An error decoding a stored value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The value is truncated, fails its checksum or cannot be parsed.
    #[error(
        "the data is damaged ({0}) and was not loaded; restore it from a backup or another node"
    )]
    Damaged(String),
    /// The value has another format version.
    #[error(
        "the data has format version {0}, but this release reads only versions {FORMAT} to {FORMAT_MAX}; \
        run the release that wrote it"
    )]
    OtherFormat(u32),
}

/// Encodes a value with its header.
pub fn seal<T: Serialize>(value: &T) -> Result<Vec<u8>, serde_json::Error> {
    seal_as(value, OLDEST_FORMAT)
}

/// Encodes a value that only releases with the given catalog format may read.
pub(crate) fn seal_as<T: Serialize>(
    value: &T,
    catalog_format: u32,
) -> Result<Vec<u8>, serde_json::Error> {
    let format = version_of(catalog_format);
    let mut out = vec![0; HEADER_LEN];
    serde_json::to_writer(&mut out, value)?;
    let len = (out.len() - HEADER_LEN) as u32;
    out[4..8].copy_from_slice(&len.to_le_bytes());
    out[8..12].copy_from_slice(&format.to_le_bytes());
    let crc = crc32fast::hash(&out[4..]);
    out[..4].copy_from_slice(&crc.to_le_bytes());
    Ok(out)
}

/// Verifies and decodes bytes that [`seal`] produced.
pub(crate) fn unseal<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let damaged = |why: &str| DecodeError::Damaged(why.to_string());
    let (head, body) = bytes
        .split_at_checked(HEADER_LEN)
        .ok_or_else(|| damaged("too short"))?;
    let field =
        |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
    if field(4) as usize != body.len() {
        return Err(damaged("wrong length"));
    }
    if field(0) != crc32fast::hash(&bytes[4..]) {
        return Err(damaged("wrong checksum"));
    }
    if !(FORMAT..=FORMAT_MAX).contains(&field(8)) {
        return Err(DecodeError::OtherFormat(field(8)));
    }
    serde_json::from_slice(body).map_err(|e| DecodeError::Damaged(e.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_corruption_or_truncation_is_detected() {
        let sealed = seal(&vec![1, 2, 3]).unwrap();
        assert_eq!(unseal::<Vec<u8>>(&sealed), Ok(vec![1, 2, 3]));
        for at in 0..sealed.len() {
            let mut bad = sealed.clone();
            bad[at] ^= 0x10;
            assert!(unseal::<Vec<u8>>(&bad).is_err(), "byte {at}");
            assert!(unseal::<Vec<u8>>(&sealed[..at]).is_err(), "cut at {at}");
        }
        assert!(unseal::<Vec<u8>>(&[0; 64]).is_err());
    }

    #[test]
    fn another_format_version_is_refused() {
        for format in [FORMAT - 1, FORMAT_MAX + 1] {
            let mut sealed = seal(&1).unwrap();
            sealed[8..12].copy_from_slice(&format.to_le_bytes());
            let crc = crc32fast::hash(&sealed[4..]).to_le_bytes();
            sealed[..4].copy_from_slice(&crc);
            assert_eq!(
                unseal::<u32>(&sealed),
                Err(DecodeError::OtherFormat(format))
            );
        }
    }
}
