//! A bounds-checked cursor over untrusted bytes.

/// A protocol violation. The string names the field that was being read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed packet: {0}")]
pub struct Malformed(pub &'static str);

/// Reads integers and strings from a slice, never past its end.
#[derive(Debug, Clone, Copy)]
pub struct Reader<'a> {
    rest: &'a [u8],
    total: usize,
}

impl<'a> Reader<'a> {
    /// A reader at the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self {
            rest: bytes,
            total: bytes.len(),
        }
    }

    /// The unread bytes.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Number of bytes read so far.
    pub fn position(&self) -> usize {
        self.total - self.rest.len()
    }

    /// True if all bytes have been read.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// The next `n` bytes.
    pub fn bytes(&mut self, n: usize, what: &'static str) -> Result<&'a [u8], Malformed> {
        if n > self.rest.len() {
            return Err(Malformed(what));
        }
        let (head, tail) = self.rest.split_at(n);
        self.rest = tail;
        Ok(head)
    }

    /// One byte.
    pub fn u8(&mut self, what: &'static str) -> Result<u8, Malformed> {
        Ok(self.bytes(1, what)?[0])
    }

    /// Two bytes, little endian.
    pub fn u16(&mut self, what: &'static str) -> Result<u16, Malformed> {
        let b = self.bytes(2, what)?;
        Ok(u16::from_le_bytes([b[0], b[1]]))
    }

    /// Three bytes, little endian.
    pub(crate) fn u24(&mut self, what: &'static str) -> Result<u32, Malformed> {
        let b = self.bytes(3, what)?;
        Ok(u32::from_le_bytes([b[0], b[1], b[2], 0]))
    }

    /// Four bytes, little endian.
    pub fn u32(&mut self, what: &'static str) -> Result<u32, Malformed> {
        let b = self.bytes(4, what)?;
        Ok(u32::from_le_bytes([b[0], b[1], b[2], b[3]]))
    }

    /// Eight bytes, little endian.
    pub fn u64(&mut self, what: &'static str) -> Result<u64, Malformed> {
        let b = self.bytes(8, what)?;
        let mut a = [0; 8];
        a.copy_from_slice(b);
        Ok(u64::from_le_bytes(a))
    }

    /// A length-encoded integer (1, 3, 4 or 9 bytes); 0xfb and 0xff are errors here.
    pub fn lenenc(&mut self, what: &'static str) -> Result<u64, Malformed> {
        match self.u8(what)? {
            0xfc => Ok(self.u16(what)?.into()),
            0xfd => Ok(self.u24(what)?.into()),
            0xfe => self.u64(what),
            0xfb | 0xff => Err(Malformed(what)),
            n => Ok(n.into()),
        }
    }

    /// A string with a length-encoded length.
    pub fn lenenc_bytes(&mut self, what: &'static str) -> Result<&'a [u8], Malformed> {
        let n = self.lenenc(what)?;
        let n = usize::try_from(n).map_err(|_| Malformed(what))?;
        self.bytes(n, what)
    }

    /// A NUL-terminated string. The terminator is consumed.
    pub(crate) fn null_bytes(&mut self, what: &'static str) -> Result<&'a [u8], Malformed> {
        let n = self
            .rest
            .iter()
            .position(|&b| b == 0)
            .ok_or(Malformed(what))?;
        let out = self.bytes(n, what)?;
        self.bytes(1, what)?;
        Ok(out)
    }
}

/// Appends a length-encoded integer.
pub(crate) fn put_lenenc(out: &mut Vec<u8>, value: u64) {
    match value {
        0..=0xfa => out.push(value as u8),
        0xfb..=0xffff => {
            out.push(0xfc);
            out.extend_from_slice(&(value as u16).to_le_bytes());
        }
        0x1_0000..=0xff_ffff => {
            out.push(0xfd);
            out.extend_from_slice(&(value as u32).to_le_bytes()[..3]);
        }
        _ => {
            out.push(0xfe);
            out.extend_from_slice(&value.to_le_bytes());
        }
    }
}

/// Appends a string with its length-encoded length.
pub fn put_lenenc_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_lenenc(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lenenc_round_trips_at_every_width() {
        for n in [
            0,
            250,
            251,
            252,
            0xffff,
            0x1_0000,
            0xff_ffff,
            0x100_0000,
            u64::MAX,
        ] {
            let mut out = Vec::new();
            put_lenenc(&mut out, n);
            let mut r = Reader::new(&out);
            assert_eq!(r.lenenc("n"), Ok(n));
            assert!(r.is_empty());
        }
    }

    #[test]
    fn invalid_lengths_are_errors() {
        assert!(Reader::new(&[5, b'a']).lenenc_bytes("s").is_err());
        assert!(Reader::new(&[0xfe, 1, 2]).lenenc("s").is_err());
        let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
        assert!(Reader::new(&huge).lenenc_bytes("s").is_err());
        assert!(Reader::new(b"abc").null_bytes("s").is_err());
        assert!(
            Reader::new(&[0xfb])
                .lenenc("NULL is not an integer")
                .is_err()
        );
    }
}
