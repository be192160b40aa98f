//! A proxy's identity toward its peers: a key pair generated at each start and held only in memory. Only the
//! SHA-256 of the certificate, which is not secret, is registered.

use crate::port::PeerPortError;
use aws_lc_rs::digest::{SHA256, digest};
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::sync::Arc;

/// A certificate and its private key.
#[derive(Clone)]
pub struct Identity {
    certified: Arc<CertifiedKey>,
    provider: Arc<CryptoProvider>,
    fingerprint: Arc<str>,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Identity({})", self.fingerprint)
    }
}

impl Identity {
    /// Generates a key pair and a self-signed certificate.
    pub fn generate() -> Result<Self, PeerPortError> {
        let failed = |e: &dyn std::fmt::Display| PeerPortError::Certificate(e.to_string());
        let generated = rcgen::generate_simple_self_signed(vec!["shardwright-peer".to_string()]);
        let generated = generated.map_err(|e| failed(&e))?;
        let key = PrivateKeyDer::try_from(generated.signing_key.serialize_der());
        let provider = Arc::new(default_provider());
        let key = key.map_err(|e| failed(&e))?;
        let key = provider.key_provider.load_private_key(key);
        let key = key.map_err(|e| failed(&e))?;
        let certificate = generated.cert.der().clone();
        Ok(Self {
            fingerprint: fingerprint(&certificate).into(),
            certified: Arc::new(CertifiedKey::new(vec![certificate], key)),
            provider,
        })
    }

    /// SHA-256 of the certificate, as it is registered.
    pub fn fingerprint(&self) -> &str {
        &self.fingerprint
    }

    pub(crate) fn provider(&self) -> Arc<CryptoProvider> {
        self.provider.clone()
    }

    /// A rustls resolver that presents the certificate and signs with its key.
    pub(crate) fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(SingleCertAndKey::from(self.certified.clone()))
    }
}

/// SHA-256 of a certificate in hexadecimal digits.
pub(crate) fn fingerprint(certificate: &CertificateDer<'_>) -> String {
    let hash = digest(&SHA256, certificate);
    hex::encode(hash)
}
