//! A file cache of the last catalog that a proxy saw, so that it can start while the metadata service is
//! down.
//!
//! The file has a whole catalog, and then one line for each later update, so that a change does not cost more
//! in a large catalog.

use catalog::format::{LATEST_FORMAT, OLDEST_FORMAT};
use catalog::{Catalog, Command};
use std::io::Write;
use std::path::Path;

/// The number of appended updates after which the file is rewritten.
const UPDATES_MAX: usize = 256;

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
    let rest = (OLDEST_FORMAT..=LATEST_FORMAT)
        .find_map(|format| bytes.strip_prefix(&magic(format)[..]))
        .ok_or_else(|| damaged("unknown file type or format version"))?;
    let (crc, body) = rest
        .split_at_checked(4)
        .ok_or_else(|| damaged("too short"))?;
    let mut lines = body.split(|byte| *byte == b'\n').peekable();
    let json = lines.next().unwrap_or_default();
    if crc != crc32fast::hash(json).to_le_bytes() {
        return Err(damaged("wrong checksum"));
    }
    let mut catalog: Catalog = serde_json::from_slice(json).map_err(|e| damaged(&e.to_string()))?;
    // The checksum does not cover the signature.
    if !bytes.starts_with(&magic(catalog.current_format())) {
        return Err(damaged("wrong format version"));
    }
    while let Some(line) = lines.next() {
        let commands = match decode_update(line) {
            Some(commands) => commands,
            // A crash has interrupted the write, so the proxy has not used this update.
            None if lines.peek().is_none() && is_incomplete(line) => break,
            None => return Err(damaged("unreadable update")),
        };
        for command in &commands {
            catalog = catalog
                .apply(command)
                .map_err(|e| damaged(&e.to_string()))?;
        }
    }
    Ok(catalog)
}

/// Distinguishes an update that ends early from a damaged one, which the proxy may have used.
fn is_incomplete(line: &[u8]) -> bool {
    let json = line.splitn(2, |byte| *byte == b' ').nth(1);
    serde_json::from_slice::<serde_json::Value>(json.unwrap_or_default())
        .is_err_and(|error| error.is_eof())
}

fn decode_update(line: &[u8]) -> Option<Vec<Command>> {
    let (crc, json) = std::str::from_utf8(line).ok()?.split_once(' ')?;
    if crc.parse::<u32>().ok()? != crc32fast::hash(json.as_bytes()) {
        return None;
    }
    serde_json::from_str(json).ok()
}

fn append(path: &Path, commands: &[Command]) -> std::io::Result<()> {
    let json = serde_json::to_string(commands).map_err(std::io::Error::other)?;
    let line = format!("\n{} {json}", crc32fast::hash(json.as_bytes()));
    let mut file = std::fs::OpenOptions::new().append(true).open(path)?;
    file.write_all(line.as_bytes())?;
    file.sync_data()
}

/// Keeps the file up to date with a series of catalogs.
#[derive(Default)]
pub(crate) struct CacheWriter {
    /// How many more updates may be appended; 0 unless the file is known to hold the previous catalog.
    appends_left: usize,
    /// The catalog format in the file's signature.
    format: u32,
}

impl CacheWriter {
    /// Stores `catalog`. `commands` lead to it from the previous catalog, and are empty if unknown.
    pub(crate) fn store(
        &mut self,
        path: &Path,
        catalog: &Catalog,
        commands: &[Command],
    ) -> Result<(), CacheError> {
        let left = std::mem::take(&mut self.appends_left);
        let can_append =
            left > 0 && !commands.is_empty() && self.format == catalog.current_format();
        if can_append && append(path, commands).is_ok() {
            self.appends_left = left - 1;
            return Ok(());
        }
        write(path, catalog)?;
        self.appends_left = UPDATES_MAX;
        self.format = catalog.current_format();
        Ok(())
    }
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
    fn appended_updates_are_read_unless_incomplete() {
        let path = std::env::temp_dir().join(format!("shardwright-updates-{}", std::process::id()));
        let command = Command::NameCluster {
            name: "two\nlines".into(),
        };
        let first = Catalog::default();
        let second = first.apply(&command).unwrap();
        let mut writer = CacheWriter::default();
        writer.store(&path, &first, &[]).unwrap();
        let whole = std::fs::read(&path).unwrap().len();
        writer.store(&path, &second, &[command]).unwrap();
        assert_eq!(read(&path).unwrap(), second);
        let bytes = std::fs::read(&path).unwrap();
        for end in whole..bytes.len() {
            std::fs::write(&path, &bytes[..end]).unwrap();
            assert_eq!(read(&path).unwrap(), first);
        }
        std::fs::remove_file(&path).unwrap();
    }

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
