//! A certificate that is read again when its files change: a renewal needs no restart.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// The files are looked at this often, when somebody connects.
const LOOK_EVERY: Duration = Duration::from_secs(10);

/// When each file was written, and its length; `None` if it is not there.
type Written = [Option<(SystemTime, u64)>; 2];

/// A certificate chain and its key, as they are in two files.
#[derive(Debug)]
pub(crate) struct Renewed {
    cert: PathBuf,
    key: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    served: Arc<CertifiedKey>,
    /// The files that were read last, whether they were good or not.
    read: Written,
    looked: Instant,
}

fn read(cert: &Path, key: &Path) -> Result<Arc<CertifiedKey>, String> {
    let certs: Result<Vec<_>, _> = CertificateDer::pem_file_iter(cert)
        .map_err(|e| format!("{}: {e}", cert.display()))?
        .collect();
    let certs = certs.map_err(|e| format!("{}: {e}", cert.display()))?;
    if certs.is_empty() {
        return Err(format!("{}: there is no certificate in it", cert.display()));
    }
    let secret =
        PrivateKeyDer::from_pem_file(key).map_err(|e| format!("{}: {e}", key.display()))?;
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let both = CertifiedKey::from_der(certs, secret, &provider);
    let both = both.map_err(|e| format!("{} and {}: {e}", cert.display(), key.display()))?;
    Ok(Arc::new(both))
}

impl Renewed {
    /// Reads both files.
    pub(crate) fn open(cert: &Path, key: &Path) -> Result<Self, String> {
        let written = written(cert, key);
        let state = State {
            served: read(cert, key)?,
            read: written,
            looked: Instant::now(),
        };
        Ok(Self {
            cert: cert.to_path_buf(),
            key: key.to_path_buf(),
            state: Mutex::new(state),
        })
    }

    /// The certificate of this moment. Files that cannot be used, such as a new certificate whose key is
    /// still to come, leave the one before in place.
    fn current(&self, now: Instant) -> Arc<CertifiedKey> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if now.saturating_duration_since(state.looked) < LOOK_EVERY {
            return state.served.clone();
        }
        state.looked = now;
        let written = written(&self.cert, &self.key);
        if written != state.read {
            state.read = written;
            match read(&self.cert, &self.key) {
                Ok(new) => {
                    tracing::info!(file = %self.cert.display(), "a new certificate is in use");
                    state.served = new;
                }
                Err(error) => tracing::warn!(%error, "the certificate before stays in use"),
            }
        }
        state.served.clone()
    }
}

fn written(cert: &Path, key: &Path) -> Written {
    [cert, key].map(|file| {
        let about = std::fs::metadata(file).ok()?;
        Some((about.modified().ok()?, about.len()))
    })
}

impl ResolvesServerCert for Renewed {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current(Instant::now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new certificate and its key, as PEM.
    fn pair() -> [String; 2] {
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_string()]).unwrap();
        [made.cert.pem(), made.signing_key.serialize_pem()]
    }

    #[test]
    fn a_renewal_counts_once_both_files_are_there() {
        let dir = std::env::temp_dir().join(format!("shardwright-tls-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let (cert, key) = (dir.join("cert.pem"), dir.join("key.pem"));
        let [first, second] = [pair(), pair()];
        std::fs::write(&cert, &first[0]).unwrap();
        std::fs::write(&key, &first[1]).unwrap();
        let renewed = Renewed::open(&cert, &key).unwrap();
        let mut now = Instant::now();
        let mut served = || {
            now += LOOK_EVERY;
            renewed.current(now).cert[0].to_vec()
        };
        let before = served();
        // Files of another length, so that the clock of the file system does not matter.
        std::fs::write(&cert, format!("{}\n", second[0])).unwrap();
        assert_eq!(served(), before, "its key is not there yet");
        std::fs::write(&key, format!("{}\n", second[1])).unwrap();
        let after = served();
        assert_ne!(after, before);
        std::fs::remove_file(&key).unwrap();
        assert_eq!(served(), after);
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
