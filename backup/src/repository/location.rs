//! Opens the object store that a location names.

use crate::error::{BackupError, failed, refused};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, ObjectStore, RetryConfig};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// How often, and for how long, a request to S3 is repeated.
const RETRIES_MAX: usize = 4;
const RETRY_TIME: Duration = Duration::from_secs(60);

/// Opens `s3://bucket/prefix`, with the `AWS_*` environment variables, or a directory. Returns `None` for a
/// missing directory.
pub(super) fn open(location: &str) -> Result<Option<Arc<dyn ObjectStore>>, BackupError> {
    if let Some(rest) = location.strip_prefix("s3://") {
        // The HTTP client needs a process-wide provider; an error means that there is one.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let retry = RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: RETRY_TIME,
            ..RetryConfig::default()
        };
        let builder = AmazonS3Builder::from_env();
        let value = |key| builder.get_config_value(&key).unwrap_or_default();
        let allows_http = value(AmazonS3ConfigKey::Client(ClientConfigKey::AllowHttp));
        if value(AmazonS3ConfigKey::Endpoint).starts_with("http://") && allows_http == "false" {
            return Err(unusable(
                location,
                "AWS_ENDPOINT has no TLS; use https, or set AWS_ALLOW_HTTP=true",
            ));
        }
        let store = builder.with_bucket_name(bucket).with_retry(retry).build();
        return Ok(Some(Arc::new(PrefixStore::new(
            store.map_err(|e| unusable(location, e))?,
            prefix,
        ))));
    }
    let path = Path::new(location);
    if !path.is_absolute() {
        return refused(format!(
            "{location} is neither an absolute directory nor s3://BUCKET/PREFIX"
        ));
    }
    if !path.try_exists().map_err(|e| unusable(location, e))? {
        return Ok(None);
    }
    let store = LocalFileSystem::new_with_prefix(path).map_err(|e| unusable(location, e))?;
    Ok(Some(Arc::new(
        store.with_fsync(true).with_automatic_cleanup(true),
    )))
}

/// Like [`open`], but creates a missing directory.
pub(super) fn create(location: &str) -> Result<Arc<dyn ObjectStore>, BackupError> {
    let path = Path::new(location);
    if path.is_absolute() {
        let created = std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(path);
        created.map_err(|e| unusable(location, e))?;
        hide_if_empty(path);
    }
    open(location)?.ok_or_else(|| failed(missing(location)))
}

fn unusable(location: &str, why: impl std::fmt::Display) -> BackupError {
    BackupError::Refused(format!("cannot use {location}: {why}"))
}

/// Closes an empty directory to other users, if this one owns it: it is about to hold all rows.
fn hide_if_empty(path: &Path) {
    let is_empty = path
        .read_dir()
        .is_ok_and(|mut files| files.next().is_none());
    let mode = path.metadata().map(|found| found.permissions().mode());
    // A sticky directory is shared, like /tmp.
    if let Some(mode) = mode.ok().filter(|mode| is_empty && mode & 0o1000 == 0) {
        let _ = std::fs::set_permissions(path, PermissionsExt::from_mode(mode & !0o007));
    }
}

/// Closes the repository's own `directories` to other users, because the location itself may have other uses.
/// The store deletes empty directories, so this precedes every write.
pub(super) fn restrict(location: &str, directories: &[&str]) -> Result<(), BackupError> {
    if location.starts_with("s3://") {
        return Ok(());
    }
    for directory in directories {
        let path = Path::new(location).join(directory);
        let created = meta_client::private_files::create_dir(&path);
        created.map_err(|e| failed(format!("cannot create {}: {e}", path.display())))?;
    }
    Ok(())
}

/// Describes a location that has no repository.
pub(super) fn missing(location: &str) -> String {
    if location.starts_with("s3://") {
        format!(
            "{location} has no backup repository; check the bucket, the prefix and AWS_ENDPOINT"
        )
    } else {
        format!(
            "{location} has no backup repository on this host; a directory must be mounted, and on storage \
             that all proxies share"
        )
    }
}
