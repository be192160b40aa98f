//! A file cache of the last catalog that a proxy saw, so that it can start while the metadata service is
//! down.

use catalog::Catalog;
use catalog::format::{FIRST_FORMAT, LATEST_FORMAT};
use std::io::Write;
use std::path::Path;

/// The file signature. Its number grows with the catalog format, so that older versions refuse the file.
fn magic(catalog_format: u32) -> Vec<u8> {
    format!("SWCACHE{}", catalog_format + 1).into_bytes()
}

/// An error reading or writing the cached catalog.
#[derive(Debug, thiserror::Error)]
pub enum CacheError {
    /// The file cannot be read or written.
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// The file is corrupt or has another format version.
    #[error("the cached catalog is damaged: {0}; delete it once the metadata service is reachable")]
    Damaged(String),
}

/// Reads the catalog from a file created by [`write()`].
pub fn read(path: &Path) -> Result<Catalog, CacheError> {
    let bytes = std::fs::read(path)?;
    let damaged = |why: &str| CacheError::Damaged(why.to_string());
    let rest = (FIRST_FORMAT..=LATEST_FORMAT)
        .find_map(|format| bytes.strip_prefix(&magic(format)[..]))
        .ok_or_else(|| damaged("unknown file type or format version"))?;
    let (crc, json) = rest
        .split_at_checked(4)
        .ok_or_else(|| damaged("too short"))?;
    if crc != crc32fast::hash(json).to_le_bytes() {
        return Err(damaged("wrong checksum"));
    }
    let catalog: Catalog = serde_json::from_slice(json).map_err(|e| damaged(&e.to_string()))?;
    // The checksum does not cover the signature.
    if !bytes.starts_with(&magic(catalog.current_format())) {
        return Err(damaged("wrong format version"));
    }
    Ok(catalog)
}

/// Atomically replaces the file with `catalog`.
pub fn write(path: &Path, catalog: &Catalog) -> Result<(), CacheError> {
    let json = serde_json::to_vec(catalog).map_err(std::io::Error::other)?;
    let tmp = path.with_extension("new");
    let mut file = crate::private_files::open(&tmp)?;
    file.set_len(0)?;
    file.write_all(&magic(catalog.current_format()))?;
    file.write_all(&crc32fast::hash(&json).to_le_bytes())?;
    file.write_all(&json)?;
    file.sync_all()?;
    std::fs::rename(&tmp, path)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_corrupted_byte_is_detected() {
        let path = std::env::temp_dir().join(format!("shardwright-cache-{}", std::process::id()));
        let catalog = Catalog {
            epoch: 7,
            ..Default::default()
        };
        write(&path, &catalog).unwrap();
        assert_eq!(read(&path).unwrap(), catalog);
        let good = std::fs::read(&path).unwrap();
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 4;
            std::fs::write(&path, &bad).unwrap();
            assert!(
                matches!(read(&path), Err(CacheError::Damaged(_))),
                "byte {at}"
            );
        }
        std::fs::remove_file(&path).unwrap();
    }
}
