//! Encoding and decoding of OK, ERR and EOF packets.
//!
//! Source: MySQL "Generic Response Packets".

use crate::caps::*;
use crate::read::{Malformed, Reader, put_lenenc, put_lenenc_bytes};

/// An OK packet (header 0x00, or 0xfe at the end of a result set).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OkPacket {
    /// Number of affected rows.
    pub affected_rows: u64,
    /// First generated AUTO_INCREMENT value, 0 if none.
    pub last_insert_id: u64,
    /// SERVER_STATUS_* flags.
    pub status: u16,
    /// Warning count.
    pub warnings: u16,
    /// Human-readable text ("Rows matched: 1 ...").
    pub info: Vec<u8>,
    /// Raw session state changes, present only with SERVER_SESSION_STATE_CHANGED.
    pub session_state: Vec<u8>,
}

impl OkPacket {
    /// True for an UPDATE that has changed no row. With CLIENT_FOUND_ROWS, it still has affected rows.
    pub fn has_only_matched(&self) -> bool {
        const UNCHANGED: &[u8] = b"Changed: 0 ";
        let info: &[u8] = self.info.as_ref();
        info.windows(UNCHANGED.len()).any(|part| part == UNCHANGED)
    }

    /// Decodes a payload of a connection with CLIENT_SESSION_TRACK.
    pub fn decode(payload: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(payload);
        let mut ok = Self::read_head(&mut reader)?;
        if !reader.is_empty() {
            ok.info = reader.lenenc_bytes("info")?.to_vec();
        }
        if ok.status & SERVER_SESSION_STATE_CHANGED != 0 && !reader.is_empty() {
            ok.session_state = reader.lenenc_bytes("session state")?.to_vec();
        }
        Ok(ok)
    }

    /// Decodes a payload of a connection without CLIENT_SESSION_TRACK.
    pub fn decode_untracked(payload: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(payload);
        let mut ok = Self::read_head(&mut reader)?;
        // MariaDB length-prefixes the info even without session tracking.
        if let Ok(info) = reader.lenenc_bytes("info")
            && reader.is_empty()
        {
            ok.info = info.to_vec();
        }
        Ok(ok)
    }

    fn read_head(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        reader.u8("OK header")?;
        Ok(Self {
            affected_rows: reader.lenenc("affected rows")?,
            last_insert_id: reader.lenenc("last insert id")?,
            status: reader.u16("status")?,
            warnings: reader.u16("warnings")?,
            ..Default::default()
        })
    }

    /// Appends the payload with `header` 0x00 or 0xfe, for a client with these capabilities.
    pub fn encode(&self, out: &mut Vec<u8>, header: u8, capabilities: u64) {
        let track = capabilities & CLIENT_SESSION_TRACK != 0;
        let changed = track && !self.session_state.is_empty();
        let mut status = self.status & !SERVER_SESSION_STATE_CHANGED;
        if changed {
            status |= SERVER_SESSION_STATE_CHANGED;
        }
        out.push(header);
        put_lenenc(out, self.affected_rows);
        put_lenenc(out, self.last_insert_id);
        out.extend_from_slice(&status.to_le_bytes());
        out.extend_from_slice(&self.warnings.to_le_bytes());
        if changed || !self.info.is_empty() {
            put_lenenc_bytes(out, &self.info);
        }
        if changed {
            put_lenenc_bytes(out, &self.session_state);
        }
    }
}

/// An ERR packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErrPacket {
    /// MySQL error code.
    pub code: u16,
    /// The five-character SQLSTATE.
    pub sqlstate: [u8; 5],
    /// Human-readable message.
    pub message: String,
    /// The original message bytes if they are not UTF-8; servers use the client's character set. Double-boxed
    /// to keep the struct small, because every `Result` on the statement path has room for an error.
    sent: Option<Box<Box<[u8]>>>,
}

impl ErrPacket {
    /// Creates an error packet. An SQLSTATE of the wrong length becomes HY000.
    pub fn new(code: u16, sqlstate: &str, message: impl Into<String>) -> Self {
        let sqlstate = sqlstate.as_bytes().try_into().unwrap_or(*b"HY000");
        Self {
            code,
            sqlstate,
            message: message.into(),
            sent: None,
        }
    }

    /// Reads a payload, with or without the SQLSTATE (servers leave it out before authentication).
    pub fn decode(payload: &[u8]) -> Result<Self, Malformed> {
        let mut r = Reader::new(payload);
        r.u8("ERR header")?;
        let code = r.u16("error code")?;
        let mut sqlstate = *b"HY000";
        if r.rest().first() == Some(&b'#') && r.rest().len() >= 6 {
            sqlstate.copy_from_slice(&r.bytes(6, "sqlstate")?[1..]);
        }
        let message = String::from_utf8_lossy(r.rest()).into_owned();
        Ok(Self {
            code,
            sqlstate,
            sent: (message.as_bytes() != r.rest()).then(|| Box::new(r.rest().into())),
            message,
        })
    }

    /// Appends ASCII to the message, preserving the character set of the original.
    pub fn append(&mut self, ascii: &str) {
        self.message.push_str(ascii);
        if let Some(sent) = &mut self.sent {
            **sent = [&sent[..], ascii.as_bytes()].concat().into();
        }
    }

    /// Appends the payload.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(0xff);
        out.extend_from_slice(&self.code.to_le_bytes());
        out.push(b'#');
        out.extend_from_slice(&self.sqlstate);
        let unchanged = |sent: &&[u8]| String::from_utf8_lossy(sent) == self.message;
        let sent = self.sent.as_deref().map(|sent| &**sent).filter(unchanged);
        out.extend_from_slice(sent.unwrap_or(self.message.as_bytes()));
    }
}

/// Appends the payload of an EOF packet.
pub fn put_eof(out: &mut Vec<u8>, warnings: u16, status: u16) {
    out.push(0xfe);
    out.extend_from_slice(&warnings.to_le_bytes());
    out.extend_from_slice(&status.to_le_bytes());
}

/// Reads an EOF payload: warnings and status.
pub fn decode_eof(payload: &[u8]) -> Result<(u16, u16), Malformed> {
    let mut r = Reader::new(payload);
    r.u8("EOF header")?;
    Ok((r.u16("warnings")?, r.u16("status")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ok_round_trips_with_and_without_tracking() {
        let mut ok = OkPacket {
            affected_rows: 3,
            last_insert_id: 70_000,
            status: 2,
            warnings: 1,
            info: b"Rows matched: 3".to_vec(),
            session_state: Vec::new(),
        };
        let mut out = Vec::new();
        ok.encode(&mut out, 0, 0);
        assert_eq!(OkPacket::decode_untracked(&out), Ok(ok.clone()));
        crate::session_state::put_database(&mut ok.session_state, b"shop");
        ok.status |= SERVER_SESSION_STATE_CHANGED;
        out.clear();
        ok.encode(&mut out, 0, CLIENT_SESSION_TRACK);
        assert_eq!(OkPacket::decode(&out), Ok(ok));
    }

    #[test]
    fn captured_mariadb_ok() {
        // MariaDB 10.11, UPDATE of one row: the info has a length byte.
        let bytes = b"\x00\x01\x00\x02\x00\x00\x00\x28Rows matched: 1  Changed: 1  Warnings: 0";
        let ok = OkPacket::decode_untracked(bytes).unwrap();
        assert_eq!((ok.affected_rows, ok.status), (1, 2));
        assert_eq!(ok.info, b"Rows matched: 1  Changed: 1  Warnings: 0");
    }

    #[test]
    fn err_round_trips() {
        let e = ErrPacket::new(1146, "42S02", "Table 'a.b' doesn't exist");
        let mut out = Vec::new();
        e.encode(&mut out);
        assert_eq!(ErrPacket::decode(&out), Ok(e));
        assert!(ErrPacket::decode(&[0xff, 1]).is_err());
    }
}
