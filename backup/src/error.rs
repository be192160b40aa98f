//! The errors of backup and restore.

use crate::manifest::StoredFile;
use dump::SnapshotError;
use instance::InstanceError;
use meta_client::MetaError;
use shard::ShardError;

/// A failure of a backup, a verification or a restore.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// A later attempt may succeed.
    #[error("{0}")]
    Failed(String),
    /// The request, or the state of a server or repository, must change first.
    #[error("{0}")]
    Refused(String),
    /// A stored file is missing or differs from what was written.
    #[error("the file {path} {why}")]
    Damaged {
        /// The file's path in the repository.
        path: String,
        /// What is wrong with it.
        why: &'static str,
    },
    /// The archive cannot continue without a new full backup.
    #[error("{0}")]
    Gap(String),
}

impl BackupError {
    /// Names the shard or server that the error concerns.
    pub(crate) fn on(self, subject: &str) -> Self {
        match self {
            Self::Failed(why) => Self::Failed(format!("{subject}: {why}")),
            Self::Refused(why) => Self::Refused(format!("{subject}: {why}")),
            Self::Gap(why) => Self::Gap(format!("{subject}: {why}")),
            damaged @ Self::Damaged { .. } => damaged,
        }
    }
}

pub(crate) fn failed(error: impl ToString) -> BackupError {
    BackupError::Failed(error.to_string())
}

pub(crate) fn malformed(file: &StoredFile) -> BackupError {
    BackupError::Damaged {
        path: file.path.clone(),
        why: "is malformed",
    }
}

pub(crate) fn refused<T>(why: impl ToString) -> Result<T, BackupError> {
    Err(BackupError::Refused(why.to_string()))
}

impl From<InstanceError> for BackupError {
    fn from(error: InstanceError) -> Self {
        failed(error)
    }
}

impl From<mysql_async::Error> for BackupError {
    fn from(error: mysql_async::Error) -> Self {
        failed(InstanceError::from(error))
    }
}

impl From<ShardError> for BackupError {
    fn from(error: ShardError) -> Self {
        failed(error)
    }
}

impl From<MetaError> for BackupError {
    fn from(error: MetaError) -> Self {
        failed(error)
    }
}

impl From<SnapshotError> for BackupError {
    fn from(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Unsupported(why) => Self::Refused(format!(
                "{why} (--method physical copies any table; on MySQL, any InnoDB table)"
            )),
            other => failed(other),
        }
    }
}
