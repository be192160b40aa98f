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
    /// Parses a binlog's `X'gtrid',X'bqual',formatID`. Returns `None` for another application's branch.
    pub fn from_binlog(text: &[u8]) -> Option<Self> {
        let parts = Vec::from_iter(str::from_utf8(text).ok()?.split('\''));
        let [_, gid, _, shard, format] = parts[..] else {
            return None;
        };
        let data = String::from_utf8(hex::decode([gid, shard].concat()).ok()?).ok()?;
        Self::read(
            format.strip_prefix(',')?,
            &(gid.len() / 2).to_string(),
            &data,
        )
    }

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
        let logged = format!("X'{}',X'3132',{format}", hex::encode(gid.to_string()));
        assert_eq!(Xid::from_binlog(logged.as_bytes()), Some(xid));
        assert_eq!(Xid::from_binlog(b"X'61',X'',1"), None);
        assert_eq!(Xid::read("1", "32", &data), None);
        assert_eq!(Xid::read(&format, "31", &data), None);
        assert_eq!(Xid::read(&format, "32", "tëxt"), None);
    }
}
