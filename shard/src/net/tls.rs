//! Negotiated TLS parameters, with the OpenSSL names that MySQL servers report.

use super::NetStream;
use tokio_rustls::rustls::ProtocolVersion;

/// The negotiated TLS parameters of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsParameters {
    /// The cipher suite, for example ECDHE-RSA-AES256-GCM-SHA384.
    pub cipher: String,
    /// The protocol's version, for example TLSv1.3.
    pub version: &'static str,
}

impl NetStream {
    /// Returns the negotiated TLS parameters, or `None` without TLS.
    pub fn tls(&self) -> Option<TlsParameters> {
        let NetStream::Tls(s) = self else {
            return None;
        };
        let (_, state) = s.get_ref();
        let suite = state.negotiated_cipher_suite()?.suite();
        Some(TlsParameters {
            cipher: openssl_name(suite.as_str().unwrap_or_default()),
            version: match state.protocol_version()? {
                ProtocolVersion::TLSv1_3 => "TLSv1.3",
                _ => "TLSv1.2",
            },
        })
    }
}

/// Converts a rustls cipher suite name to OpenSSL's: TLS13_AES_256_GCM_SHA384 becomes TLS_AES_256_GCM_SHA384.
/// Suites before TLS 1.3 use another format.
fn openssl_name(suite: &str) -> String {
    if let Some(rest) = suite.strip_prefix("TLS13_") {
        return format!("TLS_{rest}");
    }
    let name = suite.trim_start_matches("TLS_").replace("_WITH_", "_");
    let name = name.replace("AES_", "AES").replace('_', "-");
    match name.strip_suffix("-SHA256") {
        Some(short) if short.ends_with("POLY1305") => short.to_string(),
        _ => name,
    }
}

#[cfg(test)]
mod tests {
    use super::openssl_name;

    #[test]
    fn cipher_suites_have_openssl_names() {
        for (suite, name) in [
            ("TLS13_AES_256_GCM_SHA384", "TLS_AES_256_GCM_SHA384"),
            (
                "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                "ECDHE-RSA-AES128-GCM-SHA256",
            ),
            (
                "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
                "ECDHE-ECDSA-CHACHA20-POLY1305",
            ),
        ] {
            assert_eq!(openssl_name(suite), name);
        }
    }
}
