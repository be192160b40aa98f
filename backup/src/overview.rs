//! What a repository offers, as `shardctl backup list`, the dashboard and the alerts present it.

use crate::error::{BackupError, refused};
use crate::manifest::{Manifest, ManifestKind};
use crate::repository::Repository;
use crate::restore_points::Timeline;
use catalog::backup::{BackupMethod, BackupSchedule};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The backups and recoverable windows of a repository. Times are Unix milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupOverview {
    /// The directory or URL; `None` if the cluster has never been backed up.
    pub location: Option<String>,
    /// True if the files are encrypted.
    pub encrypted: bool,
    /// The cluster's schedule; `None` if it has none, or the repository was read without the cluster.
    pub schedule: Option<BackupSchedule>,
    /// The times that can be restored, oldest first.
    pub windows: Vec<RecoverableWindow>,
    /// The complete backups, oldest first.
    pub backups: Vec<BackupView>,
    /// The stored size of the binlog archive.
    pub archive_bytes: u64,
    /// The paths of unreadable or altered manifests.
    pub damaged: Vec<String>,
    /// Set if the files are encrypted, but altered manifests would go unnoticed.
    #[serde(default)]
    pub warning: Option<String>,
}

/// A period in which restore points are at most a minute apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecoverableWindow {
    /// The first time that can be restored.
    pub from_ms: u64,
    /// The last time that can be restored.
    pub to_ms: u64,
}

/// A complete backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupView {
    /// The backup's name.
    pub name: String,
    /// True if the schedule took it, so that retention deletes it.
    pub scheduled: bool,
    /// How the shards were copied.
    pub method: BackupMethod,
    /// When it started.
    pub started_ms: u64,
    /// The time of its restore point.
    pub point_ms: u64,
    /// The catalog epoch.
    pub epoch: u64,
    /// The stored size.
    pub bytes: u64,
    /// The shards.
    pub shards: Vec<BackupShardView>,
}

/// One shard in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupShardView {
    /// The shard's name.
    pub name: String,
    /// The instance that was copied.
    pub instance: String,
    /// The transactions of the restore point.
    pub gtids: String,
}

impl BackupView {
    fn of(manifest: &Manifest) -> Option<Self> {
        let point = manifest.points.first().filter(|_| manifest.is_backup())?;
        let mut method = BackupMethod::default();
        let mut shards = Vec::new();
        for part in point.shards.values() {
            let base = part.base.as_ref()?;
            method = base.method;
            shards.push(BackupShardView {
                name: part.name.clone(),
                instance: base.instance.clone(),
                gtids: part.gtids.clone(),
            });
        }
        Some(Self {
            name: manifest.name.clone(),
            scheduled: manifest.kind == ManifestKind::Scheduled,
            method,
            started_ms: manifest.started_ms,
            point_ms: point.time_ms,
            epoch: point.epoch,
            bytes: manifest.bytes,
            shards,
        })
    }
}

impl BackupOverview {
    /// Reads the overview of a repository, without a schedule.
    pub async fn read(repository: &Repository) -> Result<Self, BackupError> {
        let list = repository.summaries().await?;
        let windows = Timeline::new(list.iter(), |_| true).windows().into_iter();
        Ok(Self {
            location: Some(repository.location.clone()),
            encrypted: repository.is_encrypted(),
            schedule: None,
            windows: windows
                .map(|(from_ms, to_ms)| RecoverableWindow { from_ms, to_ms })
                .collect(),
            backups: list.iter().filter_map(BackupView::of).collect(),
            archive_bytes: list
                .iter()
                .filter(|m| !m.is_backup())
                .map(|m| m.bytes)
                .sum(),
            damaged: list.damaged.clone(),
            warning: repository.authentication_warning(),
        })
    }

    /// Looks up a backup by name; without one, returns the last backup.
    pub fn backup(&self, name: Option<&str>) -> Result<&BackupView, BackupError> {
        match self
            .backups
            .iter()
            .rfind(|backup| name.is_none_or(|name| backup.name == name))
        {
            Some(backup) => Ok(backup),
            None => refused(format!(
                "there is no backup {}; see shardctl backup list",
                name.unwrap_or("yet")
            )),
        }
    }
}
