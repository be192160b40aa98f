//! The error of a management connection.

use jobs::JobError;

/// A failed request to an instance.
#[derive(Debug, thiserror::Error)]
pub enum InstanceError {
    /// The connection failed, or the server returned an error.
    #[error("{}", describe(.0))]
    Driver(#[from] mysql_async::Error),
    /// The server did not respond in time.
    #[error("no response")]
    Timeout,
    /// The server's replication is blocked in a write.
    #[error("it cannot write its relay log ({0})")]
    RelayLogStalled(String),
    /// The server's response or state does not allow the request.
    #[error("{0}")]
    Unexpected(String),
}

fn describe(error: &mysql_async::Error) -> String {
    match error {
        mysql_async::Error::Server(e) => format!("{} ({})", e.message, e.code),
        mysql_async::Error::Io(mysql_async::IoError::Io(e)) => e.to_string(),
        other => other.to_string(),
    }
}

impl InstanceError {
    /// Returns the server's error code, if it sent one.
    pub fn code(&self) -> Option<u16> {
        match self {
            Self::Driver(mysql_async::Error::Server(e)) => Some(e.code),
            _ => None,
        }
    }
}

impl From<InstanceError> for JobError {
    fn from(error: InstanceError) -> Self {
        JobError::Transient(error.to_string())
    }
}
