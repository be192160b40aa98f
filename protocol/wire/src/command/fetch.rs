//! COM_STMT_FETCH: fetches the next rows of a cursor.

use super::ClientCommand;
use crate::read::{Malformed, Reader};

/// The body of COM_STMT_FETCH.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fetch {
    /// Id of the statement that owns the cursor.
    pub id: u32,
    /// Maximum number of rows.
    pub rows: u32,
}

impl Fetch {
    /// Reads a body.
    pub fn decode(body: &[u8]) -> Result<Self, Malformed> {
        let mut r = Reader::new(body);
        let id = r.u32("statement id")?;
        let rows = if r.is_empty() { 1 } else { r.u32("rows")? };
        Ok(Self { id, rows })
    }

    /// Appends the command.
    pub fn put(self, out: &mut Vec<u8>) {
        let id = self.id.to_le_bytes();
        let rows = self.rows.to_le_bytes();
        ClientCommand::StmtFetch.put(out, &[&id, &rows]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fetch_round_trips() {
        let fetch = Fetch { id: 3, rows: 500 };
        let mut out = Vec::new();
        fetch.put(&mut out);
        assert_eq!(Fetch::decode(&out[5..]), Ok(fetch));
        assert!(Fetch::decode(&[3, 0]).is_err());
    }
}
