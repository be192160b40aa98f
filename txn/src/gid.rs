//! The global id of a distributed transaction.

use catalog::ShardId;
use hex::FromHex;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::str::FromStr;
use std::time::Duration;

/// The global id of a distributed transaction, written as 32 hexadecimal digits. Ids sort by creation time,
/// encode the coordinator shard, and cannot be guessed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Gid([u8; 16]);

impl Gid {
    /// Builds an id from the creation time (since the Unix epoch), the coordinator shard and random bytes.
    pub fn new(since_epoch: Duration, coordinator: ShardId, random: [u8; 6]) -> Self {
        let mut bytes = [0; 16];
        let ms = since_epoch.as_millis() as u64;
        bytes[..6].copy_from_slice(&ms.to_be_bytes()[2..]);
        bytes[8..10].copy_from_slice(&coordinator.0.to_be_bytes()[2..]);
        bytes[10..].copy_from_slice(&random);
        Self(bytes)
    }

    /// Records the term of the coordinator shard's primary.
    pub(crate) fn in_term(mut self, term: u16) -> Self {
        self.0[6..8].copy_from_slice(&term.to_be_bytes());
        self
    }

    /// The coordinator shard's term when the transaction began. Earlier primaries never had the decision.
    pub(crate) fn term(&self) -> u16 {
        u16::from_be_bytes([self.0[6], self.0[7]])
    }

    /// Returns a lower bound for the ids created after the Unix time `since_epoch`.
    pub(crate) fn first_after(since_epoch: Duration) -> Self {
        Self::new(since_epoch, ShardId(0), [0; 6])
    }

    /// Builds an id from its binary form.
    pub fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Returns the id in binary form.
    pub fn bytes(&self) -> [u8; 16] {
        self.0
    }

    /// Returns the coordinator shard, which stores the decision.
    pub fn coordinator(&self) -> ShardId {
        ShardId(u16::from_be_bytes([self.0[8], self.0[9]]).into())
    }

    /// Returns the creation time since the Unix epoch, by the clock of the creating proxy.
    pub(crate) fn since_epoch(&self) -> Duration {
        let [a, b, c, d, e, f, ..] = self.0;
        Duration::from_millis(u64::from_be_bytes([0, 0, a, b, c, d, e, f]))
    }
}

impl std::fmt::Display for Gid {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Does not allocate: each distributed transaction formats its id several times.
        let mut text = [0; 32];
        hex::encode_to_slice(self.0, &mut text).map_err(|_| std::fmt::Error)?;
        f.write_str(std::str::from_utf8(&text).unwrap_or_default())
    }
}

impl std::fmt::Debug for Gid {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self}")
    }
}

/// The error for a transaction id that is not 32 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a transaction id must be 32 hexadecimal digits")]
pub struct ParseGidError;

impl Serialize for Gid {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Gid {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

impl FromStr for Gid {
    type Err = ParseGidError;

    fn from_str(text: &str) -> Result<Self, ParseGidError> {
        FromHex::from_hex(text).map(Self).map_err(|_| ParseGidError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodes_time_coordinator_and_term() {
        let at = Duration::from_millis(1_797_000_000_123);
        let gid = Gid::new(at, ShardId(60_000), [1, 2, 3, 4, 5, 6]).in_term(300);
        assert_eq!(gid.term(), 300);
        assert_eq!(
            (gid.since_epoch(), gid.coordinator()),
            (at, ShardId(60_000))
        );
        assert_eq!(gid.to_string().parse(), Ok(gid));
        assert!(
            gid > Gid::first_after(at) && gid < Gid::first_after(at + Duration::from_millis(1))
        );
        for bad in ["", "12", &"g".repeat(32), &"é".repeat(16), &"0".repeat(33)] {
            assert_eq!(bad.parse::<Gid>(), Err(ParseGidError), "{bad}");
        }
    }
}
