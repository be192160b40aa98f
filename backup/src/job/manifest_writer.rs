//! Writes the files of a manifest, and then the manifest.

use crate::error::{BackupError, failed};
use crate::manifest::{Manifest, ManifestKind, RestorePoint, StoredFile};
use crate::repository::Repository;
use meta_client::clock::now_ms;
use stats::UtcTimestamp;
use std::cell::Cell;

/// The starts of manifest names.
pub(super) const BACKUP: &str = "backup-";
pub(super) const ARCHIVE: &str = "archive-";
/// The uncompressed size at which a file is complete. It bounds the memory per connection.
const FILE_BYTES: usize = 8 << 20;
/// Leaves room for the statement that completes a file. Buffers that grow would fragment the heap.
const BUFFER_BYTES: usize = FILE_BYTES + (2 << 20);

/// The directory of a manifest.
pub(super) struct FileWriter<'r> {
    repository: &'r Repository,
    pub manifest: String,
    /// No name is used twice, since a failed write may still take effect.
    count: Cell<u32>,
}

impl FileWriter<'_> {
    pub(super) async fn write(
        &self,
        stem: &str,
        extension: &str,
        content: Vec<u8>,
    ) -> Result<StoredFile, BackupError> {
        let number = self.count.replace(self.count.get() + 1);
        let stem = stem.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let name = format!("{stem}-{number:06}.{extension}");
        self.repository
            .write_file(&self.manifest, &name, content)
            .await
    }

    /// Deletes the files of a copy that has failed. What is left goes with the manifest.
    pub(super) async fn discard(&self, files: &[StoredFile]) {
        if let Err(error) = self.repository.delete_files(files).await {
            tracing::warn!(%error, "cannot delete the files of a failed copy");
        }
    }
}

/// Divides a stream into files.
pub(super) struct ChunkWriter<'w> {
    writer: &'w FileWriter<'w>,
    stem: &'w str,
    extension: &'static str,
    /// The content of the current file.
    pub buffer: Vec<u8>,
    /// The complete files.
    pub files: Vec<StoredFile>,
}

impl<'w> ChunkWriter<'w> {
    pub(super) fn new(writer: &'w FileWriter<'w>, stem: &'w str, extension: &'static str) -> Self {
        Self {
            writer,
            stem,
            extension,
            buffer: Vec::new(),
            files: Vec::new(),
        }
    }

    /// Ends the current file if it is large enough.
    pub(super) async fn split(&mut self) -> Result<(), BackupError> {
        if self.buffer.len() > FILE_BYTES {
            self.flush().await?;
            self.buffer.reserve_exact(BUFFER_BYTES);
        }
        Ok(())
    }

    /// Ends the current file, unless it is empty.
    pub(super) async fn flush(&mut self) -> Result<(), BackupError> {
        if !self.buffer.is_empty() {
            let content = std::mem::take(&mut self.buffer);
            let file = self.writer.write(self.stem, self.extension, content);
            self.files.push(file.await?);
        }
        Ok(())
    }

    pub(super) async fn finish(mut self) -> Result<Vec<StoredFile>, BackupError> {
        self.flush().await?;
        Ok(self.files)
    }
}

/// A manifest that is being written.
pub(super) struct ManifestWriter<'r> {
    pub files: FileWriter<'r>,
    pub manifest: Manifest,
}

impl<'r> ManifestWriter<'r> {
    pub(super) fn new(
        repository: &'r Repository,
        kind: ManifestKind,
        mariadb: bool,
    ) -> Result<Self, BackupError> {
        let started_ms = now_ms();
        let mut unique = [0; 2];
        aws_lc_rs::rand::fill(&mut unique).map_err(failed)?;
        let time = UtcTimestamp(started_ms)
            .date_and_time()
            .replace(['-', ':'], "")
            .replace(' ', "-");
        let prefix = if kind == ManifestKind::Archive {
            ARCHIVE
        } else {
            BACKUP
        };
        let name = format!("{prefix}{time}-{}", hex::encode(unique));
        Ok(Self {
            files: FileWriter {
                repository,
                manifest: name.clone(),
                count: Cell::new(0),
            },
            manifest: Manifest {
                name,
                kind,
                started_ms,
                mariadb,
                ..Manifest::default()
            },
        })
    }

    /// Adds a restore point, and stores the manifest. If nothing has changed, the last point is extended.
    pub(super) async fn publish(&mut self, point: RestorePoint) -> Result<(), BackupError> {
        let repository = self.files.repository;
        // A copy takes long, and the files of what has no manifest yet count as abandoned.
        if point.shards.values().any(|part| part.base.is_some()) {
            let sizes = repository.file_sizes(Some(&self.files.manifest)).await?;
            if let Some(lost) = point
                .files()
                .find(|file| sizes.get(&file.path) != Some(&file.bytes))
            {
                return Err(failed(format!("the file {} has disappeared", lost.path)));
            }
        }
        let last = self.manifest.points.last_mut();
        let has_same_state = last.as_ref().is_some_and(|last| last.state == point.state);
        let is_same = |last: &&mut RestorePoint| {
            let mut pairs = last.shards.values().zip(point.shards.values());
            has_same_state
                && last.is_shortly_before(point.time_ms)
                && pairs.all(|(a, b)| a.gtids == b.gtids && b.base.is_none())
        };
        match last.filter(is_same) {
            Some(last) => last.until_ms = point.until_ms,
            None => {
                let bytes: u64 = point.files().map(|file| file.bytes).sum();
                self.manifest.bytes += bytes - if has_same_state { point.state.bytes } else { 0 };
                self.manifest.points.push(point);
            }
        }
        repository.write_manifest(&self.manifest).await
    }
}
