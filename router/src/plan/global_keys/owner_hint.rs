//! The sharding key that an index entry stores for its row.

use catalog::global_index::OWNER_BYTES_MAX;
use catalog::temporal::DateTime;
use catalog::{KeyValue, ShardId, Table};
use wire::Reader;
use wire::read::put_lenenc_bytes;

/// The encoded sharding key of a row. An entry's hint may be outdated, so it only says where to look first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct OwnerHint(pub Vec<u8>);

impl OwnerHint {
    /// Encodes a sharding key: for each column a type byte and a length-encoded value.
    pub fn of(key: &[KeyValue]) -> Self {
        let mut out = Vec::new();
        for value in key {
            let (kind, bytes) = match value {
                KeyValue::Null => (b'0', Vec::new()),
                KeyValue::Number(n) => (b'n', n.to_string().into_bytes()),
                KeyValue::Time(time) => (b't', time.text(6).into_bytes()),
                KeyValue::Bytes(bytes) => (b'b', bytes.clone()),
            };
            out.push(kind);
            put_lenenc_bytes(&mut out, &bytes);
        }
        Self(out)
    }

    /// The bytes to store in an entry; empty if the key is too long.
    pub fn stored(&self) -> &[u8] {
        if self.0.len() <= OWNER_BYTES_MAX {
            &self.0
        } else {
            &[]
        }
    }

    /// The shard of `table` for this key; `None` if the hint does not fit the table's sharding key.
    pub fn shard(&self, table: &Table) -> Option<ShardId> {
        table.sharding()?.shard(&self.key(table)?).ok()
    }

    /// Decodes the key; `None` if the hint does not fit the table's sharding key.
    pub(crate) fn key(&self, table: &Table) -> Option<Vec<KeyValue>> {
        let sharding = table.sharding()?;
        let mut reader = Reader::new(&self.0);
        let value = |_| {
            let kind = reader.u8("type").ok()?;
            let bytes = reader.lenenc_bytes("value").ok()?;
            let text = || std::str::from_utf8(bytes).ok();
            Some(match kind {
                b'n' => KeyValue::Number(text()?.parse().ok()?),
                b't' => KeyValue::Time(DateTime::parse(text()?)?),
                b'b' => KeyValue::Bytes(bytes.to_vec()),
                _ => KeyValue::Null,
            })
        };
        sharding.key.iter().map(value).collect()
    }
}
