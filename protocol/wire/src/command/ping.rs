//! COM_PING: checks that the server is alive.

use super::ClientCommand;

/// Appends the command.
pub fn put(out: &mut Vec<u8>) {
    ClientCommand::Ping.put(out, &[]);
}
