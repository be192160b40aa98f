//! TLS configurations from PEM files, for listeners and for connections.
//!
//! Layer 1. No sockets: who listens or connects takes the configuration from here.

mod renewed;

use renewed::Renewed;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::Path;
use std::sync::Arc;

/// A configuration for a listener, from a certificate chain and its key. They are read again when the files
/// change.
pub fn from_files(cert: &Path, key: &Path) -> Result<Arc<ServerConfig>, String> {
    let renewed = Arc::new(Renewed::open(cert, key)?);
    let config = ServerConfig::builder().with_no_client_auth();
    Ok(Arc::new(config.with_cert_resolver(renewed)))
}

/// A configuration for a listener with this certificate chain.
pub fn listener(
    certs: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<Arc<ServerConfig>, String> {
    let config = ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(certs, key);
    config.map(Arc::new).map_err(|e| e.to_string())
}

/// A configuration for connections that trust the authorities of one PEM file, and no others.
pub fn trusting(ca: &Path) -> Result<Arc<rustls::ClientConfig>, String> {
    let mut roots = rustls::RootCertStore::empty();
    let certs = CertificateDer::pem_file_iter(ca).map_err(|e| format!("{}: {e}", ca.display()))?;
    for cert in certs {
        let cert = cert.map_err(|e| format!("{}: {e}", ca.display()))?;
        roots
            .add(cert)
            .map_err(|e| format!("{}: {e}", ca.display()))?;
    }
    let config = rustls::ClientConfig::builder().with_root_certificates(roots);
    Ok(Arc::new(config.with_no_client_auth()))
}
