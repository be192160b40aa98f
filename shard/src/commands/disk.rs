//! Disk usage of a server's data directory.

use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::Capability;

/// Used and free space of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// Bytes used by files.
    pub used_bytes: u64,
    /// Bytes that the server can still write. Blocks reserved for root count in neither field.
    pub free_bytes: u64,
}

impl ServerConn {
    /// Returns the disk space of the data directory, or `None` if it is unavailable: MariaDB needs a plugin,
    /// and MySQL has no equivalent.
    pub async fn disk_space(&mut self) -> Result<Option<DiskSpace>, ShardError> {
        if !self.has(Capability::SystemTables) {
            return Ok(None);
        }
        let sql = "SELECT d.Used, d.Available FROM information_schema.DISKS d \
                   WHERE @@datadir LIKE CONCAT(TRIM(TRAILING '/' FROM d.Path), '/%') \
                   ORDER BY LENGTH(d.Path) DESC LIMIT 1";
        let rows = match self.rows_of(sql).await {
            Ok(rows) => rows,
            Err(ShardError::Server { .. }) => return Ok(None),
            Err(e) => return Err(e),
        };
        let bytes = |n: usize| rows.first()?.get(n)?.parse::<u64>().ok()?.checked_mul(1024);
        let both = bytes(0).zip(bytes(1));
        Ok(both.map(|(used_bytes, free_bytes)| DiskSpace {
            used_bytes,
            free_bytes,
        }))
    }
}
