//! The server side of the peer channel. Unauthenticated callers can consume few resources: handshakes are
//! limited in number and duration, and no request is read before authentication.

use crate::call::PeerCall;
use crate::cert_pinning;
use crate::config::{CALLS_MAX, REPLY_BYTES_MAX};
use crate::error::CallRefused;
use crate::frame;
use crate::identity::fingerprint;
use crate::peers::Inner;
use crate::proxy_list::ProxySnapshot;
use meta_client::ProxyView;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// Maximum concurrent unauthenticated connections; further ones wait to be accepted.
const HANDSHAKES_MAX: usize = 64;
/// Timeout for the handshake and authentication.
const HANDSHAKE_TIME: Duration = Duration::from_secs(2);
/// Maximum authenticated connections; each peer pools a few.
const CONNECTIONS_MAX: usize = 4_096;
/// Idle connections are closed after this time.
const IDLE_TIME: Duration = Duration::from_secs(60);
/// Timeout for writing a reply.
const WRITE_TIME: Duration = Duration::from_secs(10);
/// Maximum request size, in bytes.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Delay after a failed accept, e.g. when out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The wire format of a call.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    /// Incarnation of the caller.
    pub(crate) from: u64,
    /// Incarnation of the intended callee.
    pub(crate) to: u64,
    /// Maximum reply size that the caller accepts, in bytes.
    pub(crate) reply_bytes_max: usize,
    /// The call, left unparsed because an older version may not know it.
    pub(crate) call: Box<RawValue>,
}

/// The wire format of a reply.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply<A> {
    /// The call succeeded.
    Success(A),
    /// The call was refused.
    Refused(CallRefused),
}

/// Serves until the process ends.
pub(crate) async fn serve(inner: Arc<Inner>, listener: Arc<TcpListener>) {
    let config = match cert_pinning::server(&inner.identity) {
        Ok(config) => config,
        Err(error) => return tracing::error!(%error, "cannot start the peer listener"),
    };
    let acceptor = TlsAcceptor::from(config);
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    let known = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        // The semaphore is never closed.
        let Ok(permit) = handshakes.clone().acquire_owned().await else {
            return;
        };
        match listener.accept().await {
            Ok((stream, _)) => {
                let served = connection(
                    inner.clone(),
                    acceptor.clone(),
                    stream,
                    permit,
                    known.clone(),
                );
                tokio::spawn(served);
                supervisor::succeeded();
            }
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

async fn connection(
    inner: Arc<Inner>,
    acceptor: TlsAcceptor,
    stream: TcpStream,
    handshaking: OwnedSemaphorePermit,
    known: Arc<Semaphore>,
) {
    let _ = stream.set_nodelay(true);
    let admitted = async {
        let tls = acceptor.accept(stream).await.ok()?;
        let key = fingerprint(tls.get_ref().1.peer_certificates()?.first()?);
        is_known(&inner, &key).await.then_some((tls, key))
    };
    let admitted = tokio::time::timeout(HANDSHAKE_TIME, admitted).await;
    let Ok(Some((tls, key))) = admitted else {
        return tracing::debug!("rejected an unregistered caller on the peer port");
    };
    drop(handshaking);
    let Ok(_permit) = known.try_acquire_owned() else {
        return tracing::warn!("too many peer connections");
    };
    if let Err(error) = serve_requests(&inner, tls, &key).await {
        tracing::debug!(%error, "peer connection closed with an error");
    }
}

fn has_key(proxies: &[ProxyView], key: &str) -> bool {
    let own = |p: &ProxyView| p.peer.as_ref().is_some_and(|peer| peer.key == key);
    proxies.iter().any(own)
}

/// True if a listed proxy has this certificate. The cached list suffices, because each request is checked
/// against a recent one; waiting for a slow metadata service could outlast the handshake.
async fn is_known(inner: &Inner, key: &str) -> bool {
    has_key(&inner.roster.last(), key) || has_key(&inner.roster.for_unknown().await.proxies, key)
}

/// True if the incarnation is registered with this certificate.
async fn is_registered(inner: &Inner, from: u64, key: &str) -> bool {
    let is = |l: &ProxySnapshot| {
        let same = |p: &ProxyView| p.peer.as_ref().is_some_and(|peer| peer.key == key);
        l.proxies.iter().any(|p| p.incarnation == from && same(p))
    };
    is(&inner.roster.for_caller().await) || is(&inner.roster.for_unknown().await)
}

async fn serve_requests(inner: &Inner, mut tls: TlsStream<TcpStream>, key: &str) -> io::Result<()> {
    loop {
        let read = frame::read(&mut tls, REQUEST_BYTES_MAX);
        let Ok(read) = tokio::time::timeout(IDLE_TIME, read).await else {
            return Ok(());
        };
        let Some(bytes) = read? else { return Ok(()) };
        let request: Request = serde_json::from_slice(&bytes)?;
        // Disconnecting, or sending more data before the reply, cancels the call.
        let mut more = [0; 1];
        let reply = tokio::select! {
            reply = dispatch(inner, &request, key) => reply,
            _ = tls.read(&mut more) => return Ok(()),
        };
        let must_close = matches!(reply, Reply::Refused(CallRefused::NotRegistered));
        let bytes = encode(&reply, request.reply_bytes_max)?;
        let written = tokio::time::timeout(WRITE_TIME, frame::write(&mut tls, &bytes)).await;
        written.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?;
        if must_close {
            return Ok(());
        }
    }
}

fn encode(reply: &Reply<crate::PeerReply>, caller_limit: usize) -> serde_json::Result<Vec<u8>> {
    let bytes = serde_json::to_vec(reply)?;
    let limit = caller_limit.min(REPLY_BYTES_MAX);
    if bytes.len() <= limit {
        return Ok(bytes);
    }
    let bytes = bytes.len();
    serde_json::to_vec(&Reply::<()>::Refused(CallRefused::TooLarge {
        bytes,
        limit,
    }))
}

async fn dispatch(inner: &Inner, request: &Request, key: &str) -> Reply<crate::PeerReply> {
    if !is_registered(inner, request.from, key).await {
        return Reply::Refused(CallRefused::NotRegistered);
    }
    let now = inner.me.registered().incarnation;
    if request.to != now {
        return Reply::Refused(CallRefused::AnotherIncarnation { now });
    }
    let Ok(call) = serde_json::from_str::<PeerCall>(request.call.get()) else {
        let version = inner.me.version.clone();
        return Reply::Refused(CallRefused::UnknownCall { version });
    };
    let Ok(_permit) = inner.incoming_permits.try_acquire() else {
        return Reply::Refused(CallRefused::Busy { limit: CALLS_MAX });
    };
    match inner.handler.get() {
        Some(handler) => Reply::Success(handler.handle(call).await),
        None => Reply::Refused(CallRefused::Starting),
    }
}
