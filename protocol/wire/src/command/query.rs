//! COM_QUERY: executes a statement in the text protocol.

use super::ClientCommand;

/// Appends the command. The SQL is passed in parts, so that a prefix can precede the client's statement.
pub fn put(out: &mut Vec<u8>, text: &[&[u8]]) {
    ClientCommand::Query.put(out, text);
}
