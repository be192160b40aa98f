//! Errors that prevent a proxy from starting.

use std::net::SocketAddr;
use std::path::PathBuf;

/// An error that prevents a proxy from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The listen address cannot be bound.
    #[error("cannot listen on {0}: {1}")]
    Listen(SocketAddr, std::io::Error),
    /// The slow log or the audit log cannot be opened.
    #[error("cannot write {}: {error} ({setting})", path.display())]
    LogFile {
        /// The configuration key that names the file.
        setting: &'static str,
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        error: std::io::Error,
    },
    /// A worker thread or runtime cannot be created.
    #[error("cannot start a worker: {0}")]
    Worker(std::io::Error),
    /// Clients would send passwords and data in plaintext over a network.
    #[error(
        "proxy.listen = {0} is not loopback, and there is no TLS certificate: \
         set proxy.tls_cert and proxy.tls_key, or listen on 127.0.0.1"
    )]
    NoTls(SocketAddr),
    /// Anyone on the network could log in.
    #[error(
        "proxy.listen = {0} is not loopback, and a user has no password: set one in [[users]], or \
        listen on 127.0.0.1"
    )]
    NoPassword(SocketAddr),
}
