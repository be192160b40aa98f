//! The commands for backups.

use catalog::backup::{BackupDestination, BackupOptions, BackupSchedule};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An admin command that starts a backup job. Without a destination, it uses that of the schedule or else of
/// the last backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum BackupCommand {
    /// Takes a full backup.
    CreateBackup {
        /// The repository.
        #[serde(default)]
        destination: Option<BackupDestination>,
        /// The method and the rate limit.
        #[serde(default)]
        options: BackupOptions,
    },
    /// Sets or replaces the schedule. Cancelling its job removes it.
    ScheduleBackups {
        /// The repository.
        #[serde(default)]
        destination: Option<BackupDestination>,
        /// The schedule.
        schedule: BackupSchedule,
    },
    /// Reads stored files and compares their checksums.
    VerifyBackups {
        /// The backup's name; `None` for all backups and the archive.
        #[serde(default)]
        backup: Option<String>,
        /// Maximum bytes read per second; 0 for no limit.
        #[serde(default)]
        bytes_per_second: u64,
    },
    /// Deletes a backup.
    DeleteBackup {
        /// The backup's name.
        backup: String,
        /// Delete it even if archived restore points need it.
        #[serde(default)]
        force: bool,
    },
}
