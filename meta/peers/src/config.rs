//! `[peers]`: the RPC channel between the proxies of one metadata service.

use serde::Deserialize;
use std::net::SocketAddr;
use std::time::Duration;

/// Concurrency limit for incoming calls, and separately for outgoing calls.
pub(crate) const CALLS_MAX: usize = 64;
/// Maximum size of one proxy's reply.
pub(crate) const REPLY_BYTES_MAX: usize = 16 << 20;

/// Settings of the peer channel. It is used only with `meta.endpoints`, since an embedded metadata node has
/// one proxy.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PeersConfig {
    /// Listen address for other proxies. Defaults to the host of `proxy.listen` and a free port.
    pub listen: Option<SocketAddr>,
    /// Host and port that other proxies connect to, if different from `listen`.
    pub advertise: Option<String>,
    /// A proxy that does not reply within this time is reported as unresponsive. This timeout and the next
    /// grow with the measured latency.
    pub call_timeout_ms: u64,
    /// A schema change is aborted if a proxy has not replied for this long, or one of its workers has not
    /// loaded the new catalog.
    pub catalog_sync_timeout_ms: u64,
}

impl Default for PeersConfig {
    fn default() -> Self {
        Self {
            listen: None,
            advertise: None,
            call_timeout_ms: 1_000,
            catalog_sync_timeout_ms: 4_000,
        }
    }
}

/// An invalid setting in `[peers]`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeersConfigError {
    /// The named limit is 0.
    #[error("peers.{0} must be at least 1")]
    Zero(&'static str),
    /// The advertised address has no port.
    #[error("peers.advertise = {0}: expected host and port, such as proxy-1:3308")]
    Advertise(String),
}

impl PeersConfig {
    pub(crate) fn call_timeout(&self) -> Duration {
        Duration::from_millis(self.call_timeout_ms)
    }

    pub(crate) fn catalog_sync_timeout(&self) -> Duration {
        Duration::from_millis(self.catalog_sync_timeout_ms)
    }

    /// Validates the settings; the error names the offending key.
    pub fn check(&self) -> Result<(), PeersConfigError> {
        let positive = [
            ("call_timeout_ms", self.call_timeout_ms),
            ("catalog_sync_timeout_ms", self.catalog_sync_timeout_ms),
        ];
        if let Some((name, _)) = positive.iter().find(|(_, n)| *n == 0) {
            return Err(PeersConfigError::Zero(name));
        }
        match &self.advertise {
            Some(a) if !has_port(a) => Err(PeersConfigError::Advertise(a.clone())),
            _ => Ok(()),
        }
    }
}

fn has_port(address: &str) -> bool {
    let port = address
        .rsplit_once(':')
        .map(|(_, port)| port.parse::<u16>());
    matches!(port, Some(Ok(1..)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_settings_are_refused() {
        assert_eq!(PeersConfig::default().check(), Ok(()));
        let with = |advertise: &str| PeersConfig {
            advertise: Some(advertise.into()),
            ..Default::default()
        };
        assert!(with("proxy-1:3308").check().is_ok() && with("[::1]:9").check().is_ok());
        assert!(with("proxy-1").check().is_err() && with("proxy-1:0").check().is_err());
        let none = PeersConfig {
            call_timeout_ms: 0,
            ..Default::default()
        };
        assert_eq!(none.check(), Err(PeersConfigError::Zero("call_timeout_ms")));
    }
}
