//! Verification, deletion and retention. They need only the repository.

use crate::error::{BackupError, refused};
use crate::progress::TransferProgress;
use crate::repository::{ManifestList, Repository};
use crate::restore_points::{Retention, Timeline};
use stats::UtcTimestamp;
use std::collections::BTreeMap;

/// Maximum number of problems that an error lists.
const PROBLEMS_SHOWN: usize = 3;

fn check_exists(list: &ManifestList, name: &str) -> Result<(), BackupError> {
    let is_damaged = list
        .damaged
        .iter()
        .any(|path| path.contains(&format!("/{name}.")));
    if is_damaged || list.iter().any(|m| m.is_backup() && m.name == name) {
        return Ok(());
    }
    refused(format!(
        "there is no backup {name}; see shardctl backup list"
    ))
}

/// Reads the files of one backup, or of all backups and the archive, and compares their checksums.
///
/// # Errors
/// A file is missing or damaged, or the archive has a gap. The error names the nearest usable restore point.
pub async fn verify(
    repository: &Repository,
    backup: Option<&str>,
    progress: &TransferProgress,
) -> Result<(), BackupError> {
    let list = repository.manifests().await?;
    match backup {
        Some(name) => check_exists(&list, name)?,
        None if list.manifests.is_empty() && list.damaged.is_empty() => {
            return refused("there is no backup");
        }
        None => {}
    }
    let chosen = Vec::from_iter(
        list.iter()
            .filter(|m| backup.is_none_or(|name| m.name == name)),
    );
    progress.begin("verifying");
    progress.expect_bytes(chosen.iter().map(|manifest| manifest.bytes).sum());
    let mut damaged = BTreeMap::new();
    for manifest in &chosen {
        let files = manifest.points.iter().flat_map(|point| point.files());
        for file in BTreeMap::from_iter(files.map(|file| (&file.path, file))).into_values() {
            match repository.read_file(file).await {
                Err(error @ BackupError::Damaged { .. }) => {
                    drop(damaged.insert(&file.path, (&manifest.name, error.to_string())));
                }
                read => drop(read?),
            }
            progress.advance(file.bytes).await;
        }
    }
    // Retention may have deleted files meanwhile.
    let now = repository.summaries().await?;
    damaged.retain(|_, (name, _)| now.iter().any(|manifest| manifest.name == **name));
    let manifests = list
        .damaged
        .iter()
        .filter(|path| backup.is_none_or(|name| path.contains(name)));
    let mut problems =
        Vec::from_iter(manifests.map(|path| format!("the file {path} is damaged or altered")));
    problems.extend(damaged.values().map(|(_, why)| why.clone()));
    let timeline = Timeline::new(list.iter(), |file| !damaged.contains_key(&file.path));
    let broken = timeline
        .broken_manifests()
        .find(|m| chosen.iter().any(|c| c.name == m.name));
    if let Some(manifest) = broken.filter(|_| problems.is_empty()) {
        problems.push(format!(
            "the archive has a gap before {}",
            UtcTimestamp(manifest.until_ms())
        ));
    }
    if problems.is_empty() {
        return Ok(());
    }
    let more = problems.split_off(problems.len().min(PROBLEMS_SHOWN)).len();
    problems.extend((more > 0).then(|| format!("{more} more files are missing or damaged")));
    let nearest =
        timeline.describe_nearest(broken.map_or(u64::MAX, |manifest| manifest.until_ms()));
    refused(format!(
        "{}; {nearest}. Take a new backup",
        problems.join("; ")
    ))
}

/// Checks that a backup exists and, unless `force` is set, that no archived restore point needs it.
pub async fn check_deletable(
    repository: &Repository,
    name: &str,
    force: bool,
) -> Result<(), BackupError> {
    let list = repository.summaries().await?;
    check_exists(&list, name)?;
    let archived = |timeline: Timeline<'_>| {
        timeline
            .usable_manifests()
            .filter(|m| !m.is_backup())
            .count()
    };
    let before = archived(Timeline::new(list.iter(), |_| true));
    if force
        || archived(Timeline::new(
            list.iter().filter(|m| m.name != name),
            |_| true,
        )) == before
    {
        return Ok(());
    }
    refused(format!(
        "archived restore points need {name}; pass --force to give them up"
    ))
}

/// Deletes the scheduled backups and the parts of the archive that no retained restore point needs.
pub(crate) async fn expire(
    repository: &Repository,
    retention: Retention,
) -> Result<(), BackupError> {
    let list = repository.summaries().await?;
    if let Some(path) = list.damaged.first() {
        return refused(format!(
            "retention is suspended while the file {path} is damaged: repair or remove it"
        ));
    }
    let expired = Timeline::new(list.iter(), |_| true).expired(retention);
    // Newest first, so that an interruption leaves no gap.
    for manifest in list
        .iter()
        .rev()
        .filter(|m| expired.contains(m.name.as_str()))
    {
        repository.delete(&manifest.name).await?;
        tracing::info!(name = manifest.name, "deleted expired backup files");
    }
    Ok(())
}
