//! Why a proxy does not start.

use std::net::SocketAddr;
use std::path::PathBuf;

/// Why a proxy does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The address cannot be listened on.
    #[error("cannot listen on {0}: {1}")]
    Listen(SocketAddr, std::io::Error),
    /// A log of statements cannot be written.
    #[error("cannot write {}: {error} ({setting})", path.display())]
    LogFile {
        /// Which setting names it.
        setting: &'static str,
        /// The file.
        path: PathBuf,
        /// What the system said.
        error: std::io::Error,
    },
    /// A thread or runtime cannot be made.
    #[error("cannot start a worker: {0}")]
    Worker(std::io::Error),
    /// Clients would send passwords and data in clear over a network.
    #[error(
        "proxy.listen = {0} is not loopback, and there is no TLS certificate: \
         set proxy.tls_cert and proxy.tls_key, or listen on 127.0.0.1"
    )]
    NoTls(SocketAddr),
    /// Anybody could log in.
    #[error("proxy.listen = {0} is not loopback, and a user has no password")]
    NoPassword(SocketAddr),
}
