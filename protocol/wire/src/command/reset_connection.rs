//! COM_RESET_CONNECTION: resets the session to its state after login.

use super::ClientCommand;

/// Appends the command.
pub fn put(out: &mut Vec<u8>) {
    ClientCommand::ResetConnection.put(out, &[]);
}
