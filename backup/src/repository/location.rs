//! Opens the object store that a location names.

use crate::error::{BackupError, refused};
use object_store::aws::AmazonS3Builder;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, RetryConfig};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// How often, and for how long, a request to S3 is repeated.
const RETRIES_MAX: usize = 4;
const RETRY_TIME: Duration = Duration::from_secs(60);

/// Opens `s3://bucket/prefix`, with the `AWS_*` environment variables, or a directory. Returns `None` for a
/// missing directory, unless it `creates` one.
pub(super) fn open(
    location: &str,
    creates: bool,
) -> Result<Option<Arc<dyn ObjectStore>>, BackupError> {
    let unusable =
        |why: &dyn std::fmt::Display| BackupError::Refused(format!("cannot use {location}: {why}"));
    if let Some(rest) = location.strip_prefix("s3://") {
        // The HTTP client needs a process-wide provider; an error means that there is one.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let retry = RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: RETRY_TIME,
            ..RetryConfig::default()
        };
        let store = AmazonS3Builder::from_env()
            .with_bucket_name(bucket)
            .with_retry(retry)
            .build();
        return Ok(Some(Arc::new(PrefixStore::new(
            store.map_err(|e| unusable(&e))?,
            prefix,
        ))));
    }
    let path = Path::new(location);
    if !path.is_absolute() {
        return refused(format!(
            "{location} is neither an absolute directory nor s3://BUCKET/PREFIX"
        ));
    }
    if creates {
        let created = std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(path);
        created.map_err(|e| unusable(&e))?;
    } else if !path.try_exists().map_err(|e| unusable(&e))? {
        return Ok(None);
    }
    let store = LocalFileSystem::new_with_prefix(path).map_err(|e| unusable(&e))?;
    Ok(Some(Arc::new(
        store.with_fsync(true).with_automatic_cleanup(true),
    )))
}
