//! Reloads a certificate when its files change, so that renewal needs no restart.

use crate::{CertificateFields, TlsError};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant, SystemTime};

/// Minimum interval between checks of the files. Checks happen when a client connects.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Modification time and length of each file; `None` if it is missing.
type FileVersions = [Option<(SystemTime, u64)>; 2];

/// A certificate chain and its private key, loaded from two files.
#[derive(Debug)]
pub(crate) struct ReloadingCert {
    cert: PathBuf,
    key: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    served: Arc<CertifiedKey>,
    /// Versions of the files at the last load attempt, whether or not it succeeded.
    read: FileVersions,
    polled_at: Instant,
}

/// The certificates that the listeners of this process serve.
static SERVED: Mutex<Vec<Weak<ReloadingCert>>> = Mutex::new(Vec::new());

/// Includes a certificate in [`certificate_expiry`] for as long as it is in use.
pub(crate) fn track(cert: &Arc<ReloadingCert>) {
    let mut served = SERVED.lock().unwrap_or_else(PoisonError::into_inner);
    served.retain(|cert| cert.strong_count() > 0);
    served.push(Arc::downgrade(cert));
}

/// Returns, for each certificate file that this process serves, when the first certificate of its chain
/// expires, in Unix milliseconds.
pub fn certificate_expiry() -> BTreeMap<String, u64> {
    let served = SERVED.lock().unwrap_or_else(PoisonError::into_inner);
    let expiry = served.iter().filter_map(|file| {
        let file = file.upgrade()?;
        let chain = file.current(Instant::now());
        let fields = chain
            .cert
            .iter()
            .filter_map(|c| CertificateFields::from_der(c));
        let expires_ms = fields.map(|f| f.expires_ms).min()?;
        Some((file.cert.display().to_string(), expires_ms))
    });
    expiry.collect()
}

fn read(cert: &Path, key: &Path) -> Result<Arc<CertifiedKey>, TlsError> {
    let certs: Result<Vec<_>, _> = CertificateDer::pem_file_iter(cert)
        .map_err(|e| TlsError::Pem(cert.into(), e))?
        .collect();
    let certs = certs.map_err(|e| TlsError::Pem(cert.into(), e))?;
    if certs.is_empty() {
        return Err(TlsError::NoCertificate(cert.into()));
    }
    let secret = PrivateKeyDer::from_pem_file(key).map_err(|e| TlsError::Pem(key.into(), e))?;
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let certified = CertifiedKey::from_der(certs, secret, &provider);
    let certified = certified.map_err(|e| TlsError::KeyPair(cert.into(), key.into(), e))?;
    Ok(Arc::new(certified))
}

impl ReloadingCert {
    /// Loads both files.
    pub(crate) fn open(cert: &Path, key: &Path) -> Result<Self, TlsError> {
        let file_versions = file_versions(cert, key);
        let state = State {
            served: read(cert, key)?,
            read: file_versions,
            polled_at: Instant::now(),
        };
        Ok(Self {
            cert: cert.to_path_buf(),
            key: key.to_path_buf(),
            state: Mutex::new(state),
        })
    }

    /// The current certificate. If the files are unusable, e.g. a new certificate whose key has not been
    /// written yet, the previous one stays in use.
    fn current(&self, now: Instant) -> Arc<CertifiedKey> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if now.saturating_duration_since(state.polled_at) < POLL_INTERVAL {
            return state.served.clone();
        }
        state.polled_at = now;
        let file_versions = file_versions(&self.cert, &self.key);
        if file_versions != state.read {
            state.read = file_versions;
            match read(&self.cert, &self.key) {
                Ok(new) => {
                    tracing::info!(file = %self.cert.display(), "reloaded the TLS certificate");
                    state.served = new;
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot reload the TLS certificate; keeping the \
                    previous one")
                }
            }
        }
        state.served.clone()
    }
}

fn file_versions(cert: &Path, key: &Path) -> FileVersions {
    [cert, key].map(|file| {
        let metadata = std::fs::metadata(file).ok()?;
        Some((metadata.modified().ok()?, metadata.len()))
    })
}

impl ResolvesServerCert for ReloadingCert {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current(Instant::now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Generates a certificate and its key, as PEM.
    fn pair() -> [String; 2] {
        let generated = rcgen::generate_simple_self_signed(vec!["localhost".to_string()]).unwrap();
        [generated.cert.pem(), generated.signing_key.serialize_pem()]
    }

    #[test]
    fn renewal_takes_effect_once_both_files_are_written() {
        let dir = std::env::temp_dir().join(format!("shardwright-tls-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let cert = dir.join("cert.pem");
        let key = dir.join("key.pem");
        let [first, second] = [pair(), pair()];
        std::fs::write(&cert, &first[0]).unwrap();
        std::fs::write(&key, &first[1]).unwrap();
        let resolver = ReloadingCert::open(&cert, &key).unwrap();
        let mut now = Instant::now();
        let mut served = || {
            now += POLL_INTERVAL;
            resolver.current(now).cert[0].to_vec()
        };
        let before = served();
        // Change the file length, so that the test does not depend on timestamp resolution.
        std::fs::write(&cert, format!("{}\n", second[0])).unwrap();
        assert_eq!(served(), before, "the new key is still missing");
        std::fs::write(&key, format!("{}\n", second[1])).unwrap();
        let after = served();
        assert_ne!(after, before);
        std::fs::remove_file(&key).unwrap();
        assert_eq!(served(), after);
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
