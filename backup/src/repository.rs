//! A directory or S3 prefix with the backups of one cluster.
//!
//! ```text
//! repository.json            the format, and fingerprints of the cluster and the key
//! manifests/NAME.json.zst    a Manifest; authenticated but not encrypted, so that listing needs no key
//! data/NAME/*.zst[.enc]      its files
//! ```
//!
//! Files are small enough to be encoded in memory and written in one atomic request.

pub(crate) mod codec;
mod location;

use crate::error::{BackupError, failed, refused};
use crate::manifest::{Manifest, RestorePoint, StoredFile};
use catalog::backup::BackupDestination;
use codec::{EncryptionKey, MasterKey};
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The format of a repository without a key.
const PLAIN_MANIFESTS: u32 = 1;
/// The format with keys that are derived for the cluster, and with authenticated manifests.
const AUTHENTICATED_MANIFESTS: u32 = 2;
const IDENTITY: &str = "repository.json";
const MANIFESTS: &str = "manifests";
const MANIFEST_SUFFIX: &str = ".json.zst";
const DATA: &str = "data";
/// Number of manifests that are read at once.
const READS_MAX: usize = 8;
/// Number of data files that one reader reads at once.
const FILE_READS_MAX: usize = 2;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Identity {
    format: u32,
    cluster: String,
    key: Option<String>,
}

impl Identity {
    fn has_known_format(&self) -> bool {
        self.format == AUTHENTICATED_MANIFESTS
            || self.format == PLAIN_MANIFESTS && self.key.is_none()
    }
}

/// The manifests of a repository.
#[derive(Debug, Default)]
pub struct ManifestList {
    /// The readable manifests.
    pub manifests: Vec<Arc<Manifest>>,
    /// The paths of the others.
    pub damaged: Vec<String>,
}

impl ManifestList {
    /// Returns the readable manifests.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Manifest> {
        self.manifests.iter().map(|manifest| &**manifest)
    }
}

/// An open repository.
pub struct Repository {
    /// The directory or URL.
    pub location: String,
    store: Arc<dyn ObjectStore>,
    identity: Identity,
    key: Option<Arc<EncryptionKey>>,
    /// The summary of each manifest at the last listing.
    summaries: Mutex<HashMap<Path, (ObjectMeta, Arc<Manifest>)>>,
}

fn fingerprint(cluster: &str) -> String {
    codec::sha256(format!("backup cluster {cluster}").as_bytes())
}

fn read_key(destination: &BackupDestination) -> Result<Option<MasterKey>, BackupError> {
    let file = destination.key_file.as_ref();
    file.map(|file| MasterKey::read(file.as_ref())).transpose()
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, BackupError> {
    tokio::task::spawn_blocking(work).await.map_err(failed)
}

async fn get(store: &dyn ObjectStore, path: &Path) -> Result<Option<Vec<u8>>, object_store::Error> {
    match store.get(path).await {
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        result => Ok(Some(result?.bytes().await?.into())),
    }
}

impl Repository {
    /// Opens a repository; `None` if the location has none.
    ///
    /// # Errors
    /// The storage is unreachable, or the key is not the repository's. No key is needed to list and verify.
    pub async fn find(destination: &BackupDestination) -> Result<Option<Self>, BackupError> {
        let location = destination.location.clone();
        let master = read_key(destination)?;
        let Some(store) = location::open(&location)? else {
            return Ok(None);
        };
        let text = get(&*store, &IDENTITY.into()).await;
        let Some(text) = text.map_err(|e| failed(format!("cannot read {location}: {e}")))? else {
            return Ok(None);
        };
        let identity = serde_json::from_slice::<Identity>(&text).ok();
        let Some(identity) = identity.filter(Identity::has_known_format) else {
            return refused(format!(
                "{location}/{IDENTITY} is damaged, or has a format that this version cannot read"
            ));
        };
        let key = master.map(|master| master.derive(&identity.cluster));
        let key = key.transpose()?.map(Arc::new);
        match (key.as_ref().map(|key| &key.fingerprint), &identity.key) {
            (Some(_), None) => {
                return refused(format!(
                    "{location} is not encrypted. If it was, its files have been replaced: do not restore \
                     them. Otherwise omit the key, or use a new location"
                ));
            }
            (Some(given), Some(own)) if given != own => {
                return refused(format!(
                    "wrong key: the backups in {location} are encrypted with another one, or {IDENTITY} was \
                     altered"
                ));
            }
            _ => {}
        }
        Ok(Some(Self {
            location,
            store,
            identity,
            key,
            summaries: Mutex::default(),
        }))
    }

    /// Like [`Self::find`], but a missing repository is an error.
    pub async fn open(destination: &BackupDestination) -> Result<Self, BackupError> {
        Self::find(destination)
            .await?
            .ok_or_else(|| BackupError::Refused(location::missing(&destination.location)))
    }

    /// Makes sure that the cluster named `cluster` can write to a destination, and creates the repository if
    /// there is none. A dry run creates nothing.
    pub async fn prepare(
        destination: &BackupDestination,
        cluster: &str,
        dry_run: bool,
    ) -> Result<(), BackupError> {
        if let Some(repository) = Self::find(destination).await? {
            return repository.check_writer(cluster);
        }
        if dry_run {
            return Ok(());
        }
        let store = location::create(&destination.location)?;
        let cluster = fingerprint(cluster);
        let key = read_key(destination)?.map(|master| master.derive(&cluster));
        let identity = Identity {
            format: if key.is_some() {
                AUTHENTICATED_MANIFESTS
            } else {
                PLAIN_MANIFESTS
            },
            cluster,
            key: key.transpose()?.map(|key| key.fingerprint),
        };
        let text = serde_json::to_vec(&identity).map_err(failed)?;
        let written = store.put(&IDENTITY.into(), text.into()).await;
        written
            .map(drop)
            .map_err(|e| failed(format!("cannot write to {}: {e}", destination.location)))
    }

    /// Fails if the repository is another cluster's, or needs a key that was not given.
    pub(crate) fn check_writer(&self, cluster: &str) -> Result<(), BackupError> {
        if self.identity.cluster != fingerprint(cluster) {
            return refused(format!(
                "{} has the backups of another cluster: use a new location",
                self.location
            ));
        }
        self.check_key()
    }

    /// Fails if the repository needs a key that was not given.
    pub(crate) fn check_key(&self) -> Result<(), BackupError> {
        if self.is_encrypted() && self.key.is_none() {
            return refused(format!(
                "the backups in {} are encrypted: pass --key-file",
                self.location
            ));
        }
        Ok(())
    }

    /// Returns true if the files are encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.identity.key.is_some()
    }

    /// For an encrypted repository, returns the reason if altered manifests would go unnoticed.
    pub fn authentication_warning(&self) -> Option<String> {
        let location = &self.location;
        let lacks_key = self.is_encrypted() && self.key.is_none();
        lacks_key.then(|| {
            format!("the manifests in {location} are not authenticated without --key-file")
        })
    }

    fn unreadable(&self, error: object_store::Error) -> BackupError {
        failed(format!("cannot read {}: {error}", self.location))
    }

    /// Fails if the repository has disappeared, as when its file system is unmounted. A write would create
    /// the directory again, and a listing would be empty.
    async fn check_present(&self) -> Result<(), BackupError> {
        match self.store.head(&IDENTITY.into()).await {
            Err(object_store::Error::NotFound { .. }) => {
                Err(failed(location::missing(&self.location)))
            }
            found => found.map(drop).map_err(|e| self.unreadable(e)),
        }
    }

    async fn put(&self, path: &str, bytes: Vec<u8>) -> Result<(), BackupError> {
        self.check_present().await?;
        let place = self.location.clone();
        blocking(move || location::restrict(&place, &[MANIFESTS, DATA])).await??;
        let written = self.store.put(&path.into(), bytes.into()).await;
        written
            .map(drop)
            .map_err(|e| failed(format!("cannot write {path} to {}: {e}", self.location)))
    }

    /// Stores a file of the manifest `manifest`.
    pub(crate) async fn write_file(
        &self,
        manifest: &str,
        name: &str,
        content: Vec<u8>,
    ) -> Result<StoredFile, BackupError> {
        let suffix = if self.is_encrypted() { ".enc" } else { "" };
        let key = self.key.clone();
        let path = format!("{DATA}/{manifest}/{name}.zst{suffix}");
        let encode = move || {
            let stored = codec::encode(key.as_deref(), &path, &content)?;
            let bytes = stored.len() as u64;
            let sha256 = codec::sha256(&stored);
            Ok::<_, BackupError>((
                StoredFile {
                    path,
                    bytes,
                    sha256,
                },
                stored,
            ))
        };
        let (file, stored) = blocking(encode).await??;
        self.put(&file.path, stored).await?;
        Ok(file)
    }

    /// Returns a file's content, after comparing its checksum. Without the repository's key, the content is
    /// empty.
    pub(crate) async fn read_file(&self, file: &StoredFile) -> Result<Vec<u8>, BackupError> {
        let damaged = |why| BackupError::Damaged {
            path: file.path.clone(),
            why,
        };
        let stored = get(&*self.store, &file.path.as_str().into()).await;
        let stored = stored
            .map_err(|e| self.unreadable(e))?
            .ok_or_else(|| damaged("is missing"))?;
        let key = self.key.clone();
        let file = file.clone();
        let has_key = self.check_key().is_ok();
        let decode = move || match codec::sha256(&stored) {
            sum if sum != file.sha256 => Err("is damaged: its checksum differs"),
            _ if !has_key => Ok(Vec::new()),
            _ => codec::decode(key.as_deref(), &file.path, stored)
                .ok_or("is damaged: it cannot be decoded"),
        };
        blocking(decode).await?.map_err(damaged)
    }

    /// Returns each file with its content, in order, and reads ahead.
    pub(crate) fn read_files<'f>(
        &'f self,
        files: impl IntoIterator<Item = &'f StoredFile>,
    ) -> impl Stream<Item = Result<(&'f StoredFile, Vec<u8>), BackupError>> {
        let read = move |file| async move { Ok((file, self.read_file(file).await?)) };
        stream::iter(files).map(read).buffered(FILE_READS_MAX)
    }

    async fn list(&self, prefix: &str) -> Result<Vec<ObjectMeta>, BackupError> {
        self.check_present().await?;
        let listed = self.store.list(Some(&prefix.into())).try_collect().await;
        listed.map_err(|e| self.unreadable(e))
    }

    /// Returns the size of each file of a manifest, or of all manifests, by path.
    pub(crate) async fn file_sizes(
        &self,
        manifest: Option<&str>,
    ) -> Result<HashMap<String, u64>, BackupError> {
        let listed = self
            .list(&format!("{DATA}/{}", manifest.unwrap_or_default()))
            .await?;
        Ok(listed
            .into_iter()
            .map(|file| (file.location.into(), file.size))
            .collect())
    }

    /// Writes or replaces a manifest.
    pub(crate) async fn write_manifest(&self, manifest: &Manifest) -> Result<(), BackupError> {
        let path = manifest_path(&manifest.name);
        let mut bytes = codec::compress(&serde_json::to_vec(manifest).map_err(failed)?)?;
        if let Some(key) = &self.key {
            key.sign_manifest(&path, &mut bytes);
        }
        self.put(&path, bytes).await
    }

    /// Reads a manifest. Fails with [`BackupError::Damaged`] if it is missing, unreadable or, with
    /// the key, not authentic.
    pub async fn manifest(&self, name: &str) -> Result<Manifest, BackupError> {
        let path = manifest_path(name);
        let stored = get(&*self.store, &path.as_str().into())
            .await
            .map_err(|e| self.unreadable(e))?;
        let key = self.key.clone();
        let signed_path = path.clone();
        let decode = move || {
            let stored = stored.ok_or(MISSING)?;
            if key.is_some_and(|key| !key.accepts_manifest(&signed_path, &stored)) {
                return Err("is damaged or altered");
            }
            let text = zstd::decode_all(&stored[..]).ok();
            text.and_then(|text| serde_json::from_slice::<Manifest>(&text).ok())
                .ok_or("is damaged")
        };
        blocking(decode)
            .await?
            .map_err(|why| BackupError::Damaged { path, why })
    }

    /// Reads all manifests in full.
    pub async fn manifests(&self) -> Result<ManifestList, BackupError> {
        let listed = self.list(MANIFESTS).await?;
        self.read_all(listed, |_, manifest| Arc::new(manifest))
            .await
    }

    /// Returns all manifests without their files, oldest first. Only those that changed since the last call
    /// are read.
    pub async fn summaries(&self) -> Result<ManifestList, BackupError> {
        let listed = self.list(MANIFESTS).await?;
        let mut unchanged = Vec::new();
        let changed = {
            let mut cache = self
                .summaries
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            let mut old = std::mem::take(&mut *cache);
            let mut is_changed = |meta: &ObjectMeta| {
                let known = old
                    .remove(&meta.location)
                    .filter(|(known, _)| known == meta);
                unchanged.extend(known.iter().map(|(_, summary)| summary.clone()));
                known
                    .map(|known| cache.insert(meta.location.clone(), known))
                    .is_none()
            };
            Vec::from_iter(listed.into_iter().filter(|meta| is_changed(meta)))
        };
        let summarize = |meta: ObjectMeta, manifest: Manifest| {
            let summary = Arc::new(manifest.summarize());
            let mut cache = self
                .summaries
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            cache.insert(meta.location.clone(), (meta, summary.clone()));
            summary
        };
        let mut list = self.read_all(changed, summarize).await?;
        list.manifests.extend(unchanged);
        list.manifests
            .sort_by_cached_key(|manifest| manifest.points.last().map(RestorePoint::position));
        Ok(list)
    }

    async fn read_all(
        &self,
        listed: Vec<ObjectMeta>,
        reduce: impl Fn(ObjectMeta, Manifest) -> Arc<Manifest>,
    ) -> Result<ManifestList, BackupError> {
        let mut reads = Vec::new();
        for meta in listed {
            if let Some(name) = manifest_name(&meta).map(str::to_string) {
                reads.push(async move { (meta, self.manifest(&name).await) });
            }
        }
        let mut reads = stream::iter(reads).buffered(READS_MAX);
        let mut list = ManifestList::default();
        while let Some((meta, read)) = reads.next().await {
            match read {
                Ok(manifest) => list.manifests.push(reduce(meta, manifest)),
                // Retention has just deleted it.
                Err(BackupError::Damaged { why: MISSING, .. }) => {}
                Err(BackupError::Damaged { path, .. }) => list.damaged.push(path),
                Err(error) => return Err(error),
            }
        }
        Ok(list)
    }

    /// Returns the names under which files exist without a manifest.
    pub(crate) async fn incomplete(&self) -> Result<Vec<String>, BackupError> {
        let directories = self.store.list_with_delimiter(Some(&DATA.into())).await;
        let directories = directories.map_err(|e| self.unreadable(e))?.common_prefixes;
        let manifests = self.list(MANIFESTS).await?;
        let complete =
            std::collections::HashSet::<_>::from_iter(manifests.iter().filter_map(manifest_name));
        let names = directories.iter().filter_map(Path::filename);
        Ok(names
            .filter(|name| !complete.contains(name))
            .map(str::to_string)
            .collect())
    }

    /// Deletes a manifest, and then its files.
    pub async fn delete(&self, name: &str) -> Result<(), BackupError> {
        let files = self
            .list(&format!("{DATA}/{name}"))
            .await?
            .into_iter()
            .map(|file| file.location);
        for paths in [vec![Path::from(manifest_path(name))], files.collect()] {
            let deleted = self.delete_paths(paths).await;
            deleted
                .map_err(|e| failed(format!("cannot delete {name} in {}: {e}", self.location)))?;
        }
        Ok(())
    }

    /// Deletes files that no manifest names.
    pub(crate) async fn delete_files(&self, files: &[StoredFile]) -> Result<(), BackupError> {
        let paths = files.iter().map(|file| Path::from(file.path.as_str()));
        self.delete_paths(paths.collect()).await.map_err(failed)
    }

    async fn delete_paths(&self, paths: Vec<Path>) -> Result<(), object_store::Error> {
        let paths = stream::iter(paths).map(Ok).boxed();
        let mut deleted = self.store.delete_stream(paths);
        while let Some(result) = deleted.next().await {
            match result {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

const MISSING: &str = "is missing";

fn manifest_path(name: &str) -> String {
    format!("{MANIFESTS}/{name}{MANIFEST_SUFFIX}")
}

fn manifest_name(file: &ObjectMeta) -> Option<&str> {
    file.location.filename()?.strip_suffix(MANIFEST_SUFFIX)
}
