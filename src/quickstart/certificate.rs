//! A self-signed certificate for local testing.

use anyhow::{Result, anyhow};
use rustls::pki_types::PrivateKeyDer;
use std::sync::Arc;

/// Generates an in-memory certificate for localhost and returns a TLS configuration that uses it.
pub(crate) fn self_signed() -> Result<Arc<rustls::ServerConfig>> {
    let names = vec!["localhost".to_string(), "127.0.0.1".to_string()];
    let c = rcgen::generate_simple_self_signed(names)?;
    let key = PrivateKeyDer::try_from(c.signing_key.serialize_der()).map_err(|e| anyhow!(e))?;
    Ok(tls::listener(vec![c.cert.der().clone()], key)?)
}
