//! Offers the latest logical backup of a shard to the job that provisions a replica.

use crate::dump_format;
use crate::error::{BackupError, failed, malformed};
use crate::manifest::StoredFile;
use crate::repository::Repository;
use catalog::{Catalog, ShardId};
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};
use ha::{DumpFiles, DumpStatement, StoredDump};
use std::rc::Rc;

/// Number of files that are read at once.
const READS_MAX: usize = 2;

/// An [`ha::StoredDumpFinder`] for the cluster's backup destination.
pub fn latest_dump(
    catalog: &Catalog,
    shard: ShardId,
) -> LocalBoxFuture<'_, Result<StoredDump, String>> {
    Box::pin(async move {
        find(catalog, shard)
            .await
            .map_err(|error| error.to_string())
    })
}

async fn find(catalog: &Catalog, shard: ShardId) -> Result<StoredDump, BackupError> {
    let missing = || failed("there is no logical backup from which a replica can start");
    let destination = catalog.backups.destination.as_ref().ok_or_else(missing)?;
    let repository = Rc::new(Repository::open(destination).await?);
    repository.check_writer(&catalog.cluster)?;
    let summaries = repository.summaries().await?;
    let latest = summaries
        .iter()
        .rfind(|summary| summary.replica_source(shard).is_some());
    let manifest = repository
        .manifest(&latest.ok_or_else(missing)?.name)
        .await?;
    let (base, supplement) = manifest.replica_source(shard).ok_or_else(missing)?;
    let parts = base.parts();
    let position = base.position.as_ref().ok_or_else(missing)?;
    Ok(StoredDump {
        backup: manifest.name.clone(),
        started_ms: manifest.started_ms,
        position: position.parse().map_err(failed)?,
        divergences: base.divergences,
        bytes: supplement.copy_bytes,
        head: read(&repository, [&supplement.files, parts.head].concat()),
        rows: read(&repository, parts.rows.to_vec()),
        tail: read(&repository, parts.tail.to_vec()),
    })
}

fn read(repository: &Rc<Repository>, files: Vec<StoredFile>) -> DumpFiles {
    let repository = repository.clone();
    let reads = stream::iter(files).map(move |file| {
        let repository = repository.clone();
        async move {
            statements(&repository, &file)
                .await
                .map_err(|error| error.to_string())
        }
    });
    reads.buffered(READS_MAX).boxed_local()
}

async fn statements(
    repository: &Repository,
    file: &StoredFile,
) -> Result<Vec<DumpStatement>, BackupError> {
    let content = repository.read_file(file).await?;
    let mut rest = &content[..];
    let mut statements = Vec::new();
    while !rest.is_empty() {
        let (object, text) = dump_format::take(&mut rest).ok_or_else(|| malformed(file))?;
        statements.push(DumpStatement {
            object: object.to_string(),
            text: text.to_vec(),
        });
    }
    Ok(statements)
}
