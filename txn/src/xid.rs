//! The XA identifier (XID) of a transaction branch.

use crate::Gid;
use catalog::ShardId;

/// The formatID of Shardwright's XIDs. Branches with any other are left alone.
const FORMAT: u32 = 0x5368_7277;
/// Length of a gid as a string.
const GID_LEN: usize = 32;

/// The XA identifier of a transaction's branch on one shard. `Display` writes it as XA statements expect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Xid {
    /// The transaction.
    pub gid: Gid,
    /// The branch's shard.
    pub shard: ShardId,
}

impl std::fmt::Display for Xid {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "'{}','{}',{FORMAT}", self.gid, self.shard.0)
    }
}

impl Xid {
    /// Parses a row of XA RECOVER: `formatID`, `gtrid_length` and `data`. Returns `None` for another
    /// application's branch.
    pub fn read(format: &str, gid_length: &str, data: &str) -> Option<Self> {
        if format.parse() != Ok(FORMAT) || gid_length.parse() != Ok(GID_LEN) {
            return None;
        }
        let (gid, shard) = data.split_at_checked(GID_LEN)?;
        Some(Self {
            gid: gid.parse().ok()?,
            shard: ShardId(shard.parse().ok()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn only_own_branches_are_read() {
        let gid = Gid::new(Duration::from_secs(1), ShardId(1), [9; 6]);
        let shard = ShardId(12);
        let format = FORMAT.to_string();
        let data = format!("{gid}12");
        let xid = Xid { gid, shard };
        assert_eq!(xid.to_string(), format!("'{gid}','12',{format}"));
        assert_eq!(Xid::read(&format, "32", &data), Some(xid));
        assert_eq!(Xid::read("1", "32", &data), None);
        assert_eq!(Xid::read(&format, "31", &data), None);
        assert_eq!(Xid::read(&format, "32", "tëxt"), None);
    }
}
