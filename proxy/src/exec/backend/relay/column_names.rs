//! Extracts column names from a response, to check that the results of several shards match.

use wire::Malformed;
use wire::packet::HEADER_LEN;
use wire::read::Reader;

/// Fields before the column name in a column definition: catalog, schema, table and original table.
const BEFORE_NAME: usize = 4;

/// Returns the length-prefixed column names from a column count packet and the definitions that follow it.
pub(super) fn column_names(packets: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut out = Vec::new();
    let mut rest = packets;
    let mut is_count = true;
    while rest.len() > HEADER_LEN {
        let len = u32::from_le_bytes([rest[0], rest[1], rest[2], 0]) as usize;
        let packet = rest.get(HEADER_LEN..HEADER_LEN + len);
        let packet = packet.ok_or(Malformed("truncated column definition"))?;
        rest = &rest[HEADER_LEN + len..];
        if std::mem::take(&mut is_count) {
            continue;
        }
        let mut r = Reader::new(packet);
        for _ in 0..BEFORE_NAME {
            r.lenenc_bytes("column name")?;
        }
        let name = r.lenenc_bytes("column name")?;
        out.extend_from_slice(&(name.len() as u32).to_le_bytes());
        out.extend_from_slice(name);
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::column_names;
    use wire::column::ResultColumn;
    use wire::packet::put_packet;

    fn packets(columns: &[&str]) -> Vec<u8> {
        let mut out = Vec::new();
        let mut seq = 1;
        put_packet(&mut out, &mut seq, &[columns.len() as u8]);
        for name in columns {
            let mut payload = Vec::new();
            ResultColumn::text(name, 3).encode(&mut payload, 0);
            put_packet(&mut out, &mut seq, &payload);
        }
        out
    }

    #[test]
    fn column_order_and_count_matter() {
        let of = |columns: &[&str]| column_names(&packets(columns)).unwrap();
        assert_eq!(of(&["a", "b"]), of(&["a", "b"]));
        assert_ne!(of(&["a", "b"]), of(&["b", "a"]));
        assert_ne!(of(&["a", "b"]), of(&["a"]));
        assert!(column_names(&packets(&["a"])[..12]).is_err());
    }
}
