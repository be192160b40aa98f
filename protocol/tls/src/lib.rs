//! TLS server and client configurations from PEM files.
//!
//! Layer 1. Opens no sockets; listeners and connectors get their configuration from here.

mod reload;

use reload::ReloadingCert;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::Path;
use std::sync::Arc;

/// Server configuration from a certificate chain and its private key. The files are reloaded when they
/// change.
pub fn from_files(cert: &Path, key: &Path) -> Result<Arc<ServerConfig>, String> {
    let renewed = Arc::new(ReloadingCert::open(cert, key)?);
    let config = ServerConfig::builder().with_no_client_auth();
    Ok(Arc::new(config.with_cert_resolver(renewed)))
}

/// Server configuration with a fixed certificate chain.
pub fn listener(
    certs: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<Arc<ServerConfig>, String> {
    let config = ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(certs, key);
    config.map(Arc::new).map_err(|e| e.to_string())
}

/// Client configuration that trusts only the certificate authorities in the PEM file `ca`.
pub fn client_config(ca: &Path) -> Result<Arc<rustls::ClientConfig>, String> {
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
