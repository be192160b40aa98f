//! Where a dump goes, and how it fails.

use instance::InstanceError;
use jobs::JobError;

/// A failure to take or dump a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// A request to a server failed.
    #[error(transparent)]
    Instance(#[from] InstanceError),
    /// Another snapshot may succeed.
    #[error("{0}")]
    Interrupted(String),
    /// The server has an object that cannot be dumped.
    #[error("{0}")]
    Unsupported(String),
}

impl From<mysql_async::Error> for SnapshotError {
    fn from(error: mysql_async::Error) -> Self {
        Self::Instance(error.into())
    }
}

impl From<SnapshotError> for JobError {
    fn from(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Unsupported(why) => JobError::Permanent(why),
            other => JobError::Transient(other.to_string()),
        }
    }
}

/// Receives statements of a dump, which must run in order.
pub trait StatementSink {
    /// Takes one statement, which need not be valid UTF-8. `object` names what it restores, for messages.
    fn write(
        &mut self,
        object: &str,
        statement: &[u8],
    ) -> impl Future<Output = Result<(), SnapshotError>>;

    /// Takes a statement that sets a variable for the next one, which must run in the same session.
    fn write_assignment(
        &mut self,
        object: &str,
        statement: &[u8],
    ) -> impl Future<Output = Result<(), SnapshotError>> {
        self.write(object, statement)
    }
}

impl StatementSink for Vec<Vec<u8>> {
    async fn write(&mut self, _: &str, statement: &[u8]) -> Result<(), SnapshotError> {
        self.push(statement.to_vec());
        Ok(())
    }
}
