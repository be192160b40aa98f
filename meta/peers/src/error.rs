//! Errors of calls to other proxies. Each message is worded to follow the proxy's name.

use serde::{Deserialize, Serialize};

/// Why a call to a proxy returned no reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The proxy's version has no peer channel.
    #[error("has no peer port (version {0}); upgrade it")]
    NoPort(String),
    /// The connection attempt failed.
    #[error("cannot be reached at {at}: {why}")]
    Unreachable {
        /// Host and port.
        at: String,
        /// The underlying error.
        why: String,
    },
    /// The connection was refused: nothing listens at the address.
    #[error("cannot be reached at {0}: connection refused")]
    Closed(String),
    /// A different process listens at the proxy's address.
    #[error(
        "is not the process listening at {0}: the certificate does not match the registered one"
    )]
    WrongCertificate(String),
    /// The call timed out after this many milliseconds.
    #[error("did not reply within {0} ms (peers.call_timeout_ms)")]
    TimedOut(u64),
    /// The connection broke before the reply was complete.
    #[error("closed the connection at {at}: {why}")]
    Lost {
        /// Host and port.
        at: String,
        /// The underlying error.
        why: String,
    },
    /// The proxy refused the call.
    #[error(transparent)]
    Refused(#[from] CallRefused),
    /// The reply cannot be decoded or belongs to a different call.
    #[error("sent a reply that this version cannot decode: {0}")]
    InvalidReply(String),
}

impl PeerError {
    /// True if the process has exited, as opposed to being frozen or partitioned.
    pub fn is_dead(&self) -> bool {
        matches!(self, PeerError::Closed(_) | PeerError::WrongCertificate(_))
    }

    /// True if the proxy neither announces key updates nor depends on their announcements: it has exited, is
    /// still starting, or its version predates them.
    pub fn has_no_key_updates(&self) -> bool {
        use CallRefused::{Starting, UnknownCall};
        self.is_dead()
            || matches!(
                self,
                PeerError::NoPort(_) | PeerError::Refused(Starting | UnknownCall { .. })
            )
    }
}

/// A proxy's refusal of a call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum CallRefused {
    /// The caller is not, or no longer, registered.
    #[error("refused the call because this proxy is no longer registered")]
    NotRegistered,
    /// The call was addressed to an incarnation from before a restart or fence.
    #[error("is now incarnation {now}")]
    AnotherIncarnation {
        /// The current incarnation.
        now: u64,
    },
    /// The call was introduced by a newer version.
    #[error("does not support this call (version {version}); upgrade it")]
    UnknownCall {
        /// The callee's version.
        version: String,
    },
    /// Too many concurrent calls.
    #[error("is already handling {limit} calls; retry")]
    Busy {
        /// The concurrency limit.
        limit: usize,
    },
    /// The reply would exceed the size limit.
    #[error("has a reply of {bytes} bytes, which exceeds the limit of {limit}")]
    TooLarge {
        /// Size of the reply, in bytes.
        bytes: usize,
        /// The limit, in bytes.
        limit: usize,
    },
    /// The proxy has not started yet.
    #[error("is still starting")]
    Starting,
}
