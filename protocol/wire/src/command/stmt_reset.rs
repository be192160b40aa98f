//! COM_STMT_RESET: discards a prepared statement's long data and closes its cursor.

use super::ClientCommand;

/// Appends the command.
pub fn put(out: &mut Vec<u8>, id: u32) {
    ClientCommand::StmtReset.put(out, &[&id.to_le_bytes()]);
}
