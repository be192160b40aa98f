//! The listener for other proxies, and the address under which it is registered.

use crate::config::PeersConfig;
use crate::identity::Identity;
use catalog::PeerPort;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use tokio::net::TcpListener;

/// Why the local endpoint of the peer channel cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum PeerPortError {
    /// The key or certificate cannot be generated.
    #[error("cannot generate the peer certificate: {0}")]
    Certificate(String),
    /// The address cannot be bound.
    #[error("cannot listen on {0} (peers.listen): {1}")]
    Listen(SocketAddr, std::io::Error),
}

/// The local endpoint of the peer channel.
pub struct OwnPort {
    /// The certificate and private key.
    pub identity: Identity,
    /// The socket that peers connect to; `None` for a proxy that only makes calls.
    pub listener: Option<TcpListener>,
}

impl OwnPort {
    /// Generates a key, starts listening, and returns the [`PeerPort`] to register. `clients` is the client
    /// listen address; `service` is the host and port of a metadata node.
    pub async fn open(
        config: &PeersConfig,
        clients: SocketAddr,
        service: &str,
    ) -> Result<(Self, PeerPort), PeerPortError> {
        let identity = Identity::generate()?;
        let at = config.listen.unwrap_or((clients.ip(), 0).into());
        let failed = |e| PeerPortError::Listen(at, e);
        let listener = TcpListener::bind(at).await.map_err(failed)?;
        let address = match &config.advertise {
            Some(address) => address.clone(),
            None => {
                let bound = listener.local_addr().map_err(failed)?;
                reachable(bound, service).to_string()
            }
        };
        let key = identity.fingerprint().to_string();
        let listener = Some(listener);
        Ok((Self { identity, listener }, PeerPort { address, key }))
    }
}

/// An address at which peers can reach a listener. Replaces the wildcard 0.0.0.0, which peers cannot use,
/// with the address of the interface that routes to the metadata service.
pub fn reachable(listens: SocketAddr, service: &str) -> SocketAddr {
    if !listens.ip().is_unspecified() {
        return listens;
    }
    let any: IpAddr = match listens.ip() {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    // Connecting a datagram socket sends nothing.
    let own = UdpSocket::bind((any, 0)).and_then(|s| {
        s.connect(service)?;
        s.local_addr()
    });
    own.map_or(listens, |own| (own.ip(), listens.port()).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_address_is_resolved() {
        let all: SocketAddr = "0.0.0.0:3306".parse().unwrap();
        let one: SocketAddr = "127.0.0.1:3306".parse().unwrap();
        assert_eq!(reachable(all, "127.0.0.1:7001"), one);
        let own: SocketAddr = "192.0.2.7:3306".parse().unwrap();
        assert_eq!(reachable(own, "127.0.0.1:7001"), own);
        assert_eq!(reachable(all, "nowhere.invalid:7001"), all);
    }
}
