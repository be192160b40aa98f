//! Hash slots: the CRC32 of the key's canonical text, modulo 16384.
//!
//! The server's CRC32() also computes CRC-32/ISO-HDLC, so a shard can compute a row's slot as `CRC32(col) %
//! 16384`.

/// Number of slots of every hash function.
pub const SLOTS: u16 = 16_384;

/// Returns the slot of a key's canonical text.
pub(crate) fn slot_of(canonical: &[u8]) -> u16 {
    (crc32fast::hash(canonical) % u32::from(SLOTS)) as u16
}

/// Divides the slots evenly into `n` partitions, and returns the exclusive upper slot of each.
pub(crate) fn even_uppers(n: usize) -> Vec<u16> {
    (1..=n)
        .map(|i| (usize::from(SLOTS) * i / n) as u16)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_the_servers_crc32() {
        // SELECT CRC32('42') % 16384, CRC32('MariaDB') % 16384 on MariaDB 10.11.
        assert_eq!(crc32fast::hash(b"MariaDB"), 4_227_209_140);
        assert_eq!(slot_of(b"42"), (841_265_288u32 % 16_384) as u16);
        assert_eq!(even_uppers(3), [5461, 10_922, 16_384]);
    }
}
