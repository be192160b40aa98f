//! An HTTP port that is bounded before anybody has shown a token: so many connections, so long for a TLS
//! handshake and for the head of a request. Nodes of the metadata service and the admin port listen by it.
//!
//! Layer 1. It knows no routes and no tokens.

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::map_request;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use hyper_util::service::TowerToHyperService;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_rustls::TlsAcceptor;
use tower_http::timeout::TimeoutBody;

/// Pause after a failed accept, such as one for want of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How long requests may go on once the port stops.
const STOP_TIME: Duration = Duration::from_secs(2);

/// What a port allows to those that have not shown who they are.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Connections at once; more wait to be accepted.
    pub connections: usize,
    /// How long a TLS handshake may take.
    pub handshake: Duration,
    /// How long the head of a request may take, from the end of the last one: idle connections end with
    /// it, and clients open another. No part of a body may take longer either.
    pub head: Duration,
}

/// Serves until `stopping` is done, then lets requests that have begun come to their end for a moment.
pub async fn serve(
    listener: TcpListener,
    routes: Router,
    tls: Option<Arc<rustls::ServerConfig>>,
    limits: Limits,
    stopping: impl Future<Output = ()>,
) {
    let acceptor = tls.map(TlsAcceptor::from);
    let routes = routes.layer(map_request(move |request: Request| async move {
        request.map(|body| Body::new(TimeoutBody::new(limits.head, body)))
    }));
    let room = Arc::new(Semaphore::new(limits.connections));
    let graceful = GracefulShutdown::new();
    let accepting = async {
        loop {
            // Never closed.
            let Ok(permit) = room.clone().acquire_owned().await else {
                return;
            };
            let Ok((stream, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let accepted = Accepted {
                routes: routes.clone(),
                watcher: graceful.watcher(),
                limits,
                _permit: permit,
            };
            tokio::spawn(accepted.serve(stream, acceptor.clone()));
        }
    };
    tokio::select! {
        () = accepting => {}
        () = stopping => {}
    }
    drop(listener);
    let _ = tokio::time::timeout(STOP_TIME, graceful.shutdown()).await;
}

/// One connection.
struct Accepted {
    routes: Router,
    watcher: Watcher,
    limits: Limits,
    _permit: OwnedSemaphorePermit,
}

impl Accepted {
    async fn serve(self, stream: TcpStream, acceptor: Option<TlsAcceptor>) {
        // Messages are small and somebody waits for each.
        let _ = stream.set_nodelay(true);
        let Some(acceptor) = acceptor else {
            return self.http(stream).await;
        };
        let handshake = tokio::time::timeout(self.limits.handshake, acceptor.accept(stream));
        if let Ok(Ok(tls)) = handshake.await {
            self.http(tls).await;
        }
    }

    async fn http<S>(self, stream: S)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let served = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(self.limits.head)
            .serve_connection(
                TokioIo::new(stream),
                TowerToHyperService::new(self.routes.clone()),
            );
        if let Err(error) = self.watcher.watch(served).await {
            tracing::debug!(%error, "a connection ended");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::routing::get;
    use std::io::{Read, Write};
    use std::net::{SocketAddr, TcpStream};

    const LIMITS: Limits = Limits {
        connections: 2,
        handshake: Duration::from_millis(300),
        head: Duration::from_millis(300),
    };

    /// A port with these limits, for as long as the runtime lives.
    fn start(limits: Limits) -> (tokio::runtime::Runtime, SocketAddr) {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let at = listener.local_addr().unwrap();
        let here = get(|| async { "here" }).post(|_: String| async { "read" });
        let routes = Router::new().route("/", here);
        runtime.spawn(serve(
            listener,
            routes,
            None,
            limits,
            std::future::pending(),
        ));
        (runtime, at)
    }

    fn half_a_request(at: SocketAddr) -> TcpStream {
        let mut stream = TcpStream::connect(at).unwrap();
        stream.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n").unwrap();
        stream
    }

    #[test]
    fn half_a_request_is_cut_off() {
        let (_runtime, at) = start(LIMITS);
        let mut stream = half_a_request(at);
        stream
            .set_read_timeout(Some(Duration::from_secs(20)))
            .unwrap();
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).unwrap();
    }

    #[test]
    fn half_a_request_can_be_completed_before_the_timeout() {
        let head = Duration::from_secs(600);
        let (_runtime, at) = start(Limits { head, ..LIMITS });
        let mut stream = half_a_request(at);
        std::thread::sleep(LIMITS.head);
        stream.write_all(b"Connection: close\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.ends_with("here"), "{response}");
    }

    #[test]
    fn a_body_that_does_not_come_is_not_waited_for() {
        let (_runtime, at) = start(LIMITS);
        let mut stream = TcpStream::connect(at).unwrap();
        let head = b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nhalf";
        stream.write_all(head).unwrap();
        let limit = Some(Duration::from_secs(20));
        stream.set_read_timeout(limit).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.starts_with("HTTP/1.1 4"), "{answer}");
    }

    #[test]
    fn the_next_waits_until_one_of_those_before_is_gone() {
        let (_runtime, at) = start(LIMITS);
        let idle = [half_a_request(at), half_a_request(at)];
        let mut third = half_a_request(at);
        third.write_all(b"Connection: close\r\n\r\n").unwrap();
        let mut answer = String::new();
        third.read_to_string(&mut answer).unwrap();
        assert!(answer.ends_with("here"), "{answer}");
        let is_closed = |mut stream: TcpStream| {
            stream.set_nonblocking(true).unwrap();
            stream.read_to_end(&mut Vec::new()).is_ok()
        };
        assert!(idle.into_iter().any(is_closed));
    }
}
