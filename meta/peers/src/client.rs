//! Outgoing calls to other proxies. Connections are opened on demand and pooled.

use crate::cert_pinning;
use crate::config::REPLY_BYTES_MAX;
use crate::error::{CallRefused, PeerError};
use crate::frame;
use crate::identity::Identity;
use catalog::PeerPort;
use rustls::pki_types::ServerName;
use std::collections::HashMap;
use std::io;
use std::net::Ipv4Addr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Maximum idle connections per peer. Each busy table borrows its ids over one of them.
const IDLE_MAX: usize = 16;
/// Idle timeout; shorter than the peer's.
const IDLE_TIME: Duration = Duration::from_secs(30);

type Conn = TlsStream<TcpStream>;

struct Idle {
    conn: Conn,
    since: Instant,
}

/// The client side of the peer channel, with its connection pool.
pub(crate) struct Outgoing {
    me: Identity,
    idle: Mutex<HashMap<u64, Vec<Idle>>>,
}

/// An encoded request and its destination.
pub(crate) struct OutgoingCall<'a> {
    /// Incarnation of the target proxy.
    pub(crate) to: u64,
    /// Address and certificate fingerprint of the target.
    pub(crate) port: &'a PeerPort,
    pub(crate) request: &'a [u8],
    /// The request may safely be sent twice.
    pub(crate) idempotent: bool,
}

impl Outgoing {
    pub(crate) fn new(me: Identity) -> Self {
        Self {
            me,
            idle: Mutex::default(),
        }
    }

    fn idle(&self) -> MutexGuard<'_, HashMap<u64, Vec<Idle>>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Drops expired idle connections and those to proxies that are no longer registered.
    pub(crate) fn prune(&self, is_registered: impl Fn(u64) -> bool) {
        self.idle().retain(|incarnation, list| {
            list.retain(|i| i.since.elapsed() < IDLE_TIME);
            !list.is_empty() && is_registered(*incarnation)
        });
    }

    /// Sends a request and reads the reply. The caller applies the timeout.
    pub(crate) async fn run(&self, call: &OutgoingCall<'_>) -> Result<Vec<u8>, PeerError> {
        if call.idempotent
            && let Some(mut conn) = self.take(call.to)
            && let Ok(reply) = self.exchange(&mut conn, call).await
        {
            self.release(call.to, conn);
            return Ok(reply);
        }
        let mut conn = self.connect(call.port).await?;
        let reply = self.exchange(&mut conn, call).await.map_err(|error| {
            if let Some(long) = frame::too_long(&error) {
                return PeerError::Refused(CallRefused::TooLarge {
                    bytes: long.bytes,
                    limit: long.limit,
                });
            }
            let at = call.port.address.clone();
            let why = error.to_string();
            PeerError::Lost { at, why }
        })?;
        self.release(call.to, conn);
        Ok(reply)
    }

    async fn exchange(&self, conn: &mut Conn, call: &OutgoingCall<'_>) -> io::Result<Vec<u8>> {
        frame::write(conn, call.request).await?;
        let reply = frame::read(conn, REPLY_BYTES_MAX).await?;
        reply.ok_or_else(|| io::Error::other("no reply was sent"))
    }

    async fn connect(&self, port: &PeerPort) -> Result<Conn, PeerError> {
        let at = port.address.clone();
        let unreachable = |why: String| PeerError::Unreachable {
            at: at.clone(),
            why,
        };
        let config =
            cert_pinning::client(&self.me, &port.key).map_err(|e| unreachable(e.to_string()))?;
        let tcp = TcpStream::connect(&port.address).await;
        let tcp = tcp.map_err(|e| match e.kind() {
            io::ErrorKind::ConnectionRefused => PeerError::Closed(at.clone()),
            _ => unreachable(e.to_string()),
        })?;
        // Messages are small and latency-sensitive.
        tcp.set_nodelay(true)
            .map_err(|e| unreachable(e.to_string()))?;
        // TLS requires a server name, which is ignored here.
        let name = ServerName::IpAddress(Ipv4Addr::LOCALHOST.into());
        let handshake = TlsConnector::from(config).connect(name, tcp).await;
        handshake.map_err(|e| {
            if is_certificate_mismatch(&e) {
                PeerError::WrongCertificate(at.clone())
            } else {
                unreachable(e.to_string())
            }
        })
    }

    fn take(&self, to: u64) -> Option<Conn> {
        let mut idle = self.idle();
        let list = idle.get_mut(&to)?;
        list.retain(|i| i.since.elapsed() < IDLE_TIME);
        list.pop().map(|i| i.conn)
    }

    fn release(&self, to: u64, conn: Conn) {
        let mut idle = self.idle();
        let list = idle.entry(to).or_default();
        if list.len() < IDLE_MAX {
            let since = Instant::now();
            list.push(Idle { conn, since });
        }
    }
}

/// True if the handshake failed because of the certificate.
fn is_certificate_mismatch(e: &io::Error) -> bool {
    let inner = e.get_ref().and_then(|e| e.downcast_ref::<rustls::Error>());
    matches!(inner, Some(rustls::Error::InvalidCertificate(_)))
}
