//! Connection properties fixed at login, which all clients sharing a connection must agree on.

use crate::account::AccountId;
use wire::caps::*;

/// The capability flags and account of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct ConnClass {
    /// CLIENT_DEPRECATE_EOF.
    pub deprecate_eof: bool,
    /// CLIENT_FOUND_ROWS.
    pub found_rows: bool,
    /// MARIADB_CLIENT_EXTENDED_METADATA, which extends column definitions.
    pub extended_metadata: bool,
    /// The account whose privileges the statements run with.
    pub account: AccountId,
}

impl ConnClass {
    /// Returns the class for a client with these capability flags, running as `account`.
    pub fn of(capabilities: u64, account: AccountId) -> Self {
        Self {
            deprecate_eof: capabilities & CLIENT_DEPRECATE_EOF != 0,
            found_rows: capabilities & CLIENT_FOUND_ROWS != 0,
            extended_metadata: capabilities & MARIADB_CLIENT_EXTENDED_METADATA != 0,
            account,
        }
    }

    /// Returns the capability flags to request from a server. Multi-statement support is only for prefixes; a
    /// statement that contains a semicolon is never sent while it is on.
    pub fn capabilities(self) -> u64 {
        let mut caps = CLIENT_MYSQL
            | CLIENT_LONG_FLAG
            | CLIENT_LOCAL_FILES
            | CLIENT_PROTOCOL_41
            | CLIENT_TRANSACTIONS
            | CLIENT_SECURE_CONNECTION
            | CLIENT_MULTI_STATEMENTS
            | CLIENT_MULTI_RESULTS
            | CLIENT_PS_MULTI_RESULTS
            | CLIENT_PLUGIN_AUTH
            | CLIENT_CONNECT_ATTRS
            | CLIENT_PLUGIN_AUTH_LENENC
            | CLIENT_SESSION_TRACK
            | MARIADB_CLIENT_STMT_BULK_OPERATIONS;
        if self.deprecate_eof {
            caps |= CLIENT_DEPRECATE_EOF;
        }
        if self.found_rows {
            caps |= CLIENT_FOUND_ROWS;
        }
        if self.extended_metadata {
            caps |= MARIADB_CLIENT_EXTENDED_METADATA;
        }
        caps
    }
}
