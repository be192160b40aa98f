//! The disk that a server's data is on.

use crate::conn::ServerConn;
use crate::error::ShardError;

/// A file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// What files take.
    pub used_bytes: u64,
    /// What the server can still write; blocks that are reserved for root are in neither.
    pub free_bytes: u64,
}

impl ServerConn {
    /// `None` if it cannot be seen: MariaDB shows disks by a plugin, and MySQL has nothing of the kind.
    pub async fn disk_space(&mut self) -> Result<Option<DiskSpace>, ShardError> {
        let sql = "SELECT d.Used, d.Available FROM information_schema.DISKS d \
                   WHERE @@datadir LIKE CONCAT(TRIM(TRAILING '/' FROM d.Path), '/%') \
                   ORDER BY LENGTH(d.Path) DESC LIMIT 1";
        let rows = match self.run(sql).await {
            Ok(answer) => answer.text_rows().map_err(|e| self.broken(e))?,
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
