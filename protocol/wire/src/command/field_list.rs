//! COM_FIELD_LIST: the legacy command that lists the columns of a table.

use super::ClientCommand;
use crate::read::{Malformed, Reader};

/// Decodes the table name from a body, ignoring the pattern that may follow.
pub fn table(body: &[u8]) -> Result<&[u8], Malformed> {
    Reader::new(body).null_bytes("table")
}

/// Appends the command with a client's body.
pub fn put(out: &mut Vec<u8>, body: &[u8]) {
    ClientCommand::FieldList.put(out, &[body]);
}
