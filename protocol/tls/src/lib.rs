//! TLS server and client configurations from PEM files.
//!
//! Opens no sockets; listeners and connectors get their configuration from here.

mod certificate;
mod reload;

pub use certificate::CertificateFields;
pub use reload::certificate_expiry;

use reload::ReloadingCert;
use rustls::ServerConfig;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Why a TLS configuration cannot be built.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The file is unreadable or not valid PEM.
    #[error("{0}: {1}")]
    Pem(PathBuf, pem::Error),
    /// The certificate file is empty.
    #[error("{0}: file contains no certificate")]
    NoCertificate(PathBuf),
    /// The certificate file and the key file do not form a usable pair.
    #[error("{0} and {1}: {2}")]
    KeyPair(PathBuf, PathBuf, rustls::Error),
    /// A certificate in the file is unusable as a certificate authority.
    #[error("{0}: {1}")]
    Authority(PathBuf, rustls::Error),
    /// An in-memory certificate or key is unusable.
    #[error(transparent)]
    Certificate(#[from] rustls::Error),
}

/// Server configuration from a certificate chain and its private key. The files are reloaded when they
/// change.
pub fn from_files(cert: &Path, key: &Path) -> Result<Arc<ServerConfig>, TlsError> {
    let renewed = Arc::new(ReloadingCert::open(cert, key)?);
    reload::track(&renewed);
    let config = ServerConfig::builder().with_no_client_auth();
    Ok(Arc::new(config.with_cert_resolver(renewed)))
}

/// Server configuration with a fixed certificate chain.
pub fn listener(
    certs: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let config = ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(certs, key);
    Ok(Arc::new(config?))
}

/// Client configuration that trusts only the certificate authorities in the PEM file `ca`.
pub fn client_config(ca: &Path) -> Result<Arc<rustls::ClientConfig>, TlsError> {
    let mut roots = rustls::RootCertStore::empty();
    let certs = CertificateDer::pem_file_iter(ca).map_err(|e| TlsError::Pem(ca.into(), e))?;
    for cert in certs {
        let cert = cert.map_err(|e| TlsError::Pem(ca.into(), e))?;
        roots
            .add(cert)
            .map_err(|e| TlsError::Authority(ca.into(), e))?;
    }
    let config = rustls::ClientConfig::builder().with_root_certificates(roots);
    Ok(Arc::new(config.with_no_client_auth()))
}
