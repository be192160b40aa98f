//! A TCP stream with optional TLS, used for both client and server connections.

mod local;
mod tls;

use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

pub use local::LocalStream;
pub use tls::TlsParameters;

/// A plain or encrypted network stream.
#[derive(Debug)]
pub enum NetStream {
    /// Plain TCP.
    Tcp(TcpStream),
    /// TLS over TCP.
    Tls(Box<TlsStream<TcpStream>>),
    /// The stream to an adapter in this process.
    Local(Box<LocalStream>),
    /// Closed, or being upgraded to TLS.
    Closed,
    /// The stream of a session without a client: it stays silent and discards what is written.
    Detached,
}

impl NetStream {
    /// Reads available bytes into `buf`; 0 means end of stream.
    pub fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let mut rb = ReadBuf::new(buf);
        let done = match self {
            NetStream::Tcp(s) => Pin::new(s).poll_read(cx, &mut rb),
            NetStream::Tls(s) => Pin::new(s).poll_read(cx, &mut rb),
            NetStream::Local(s) => s.poll_read(cx, &mut rb),
            NetStream::Closed => return Poll::Ready(Ok(0)),
            NetStream::Detached => return Poll::Pending,
        };
        done.map_ok(|()| rb.filled().len())
    }

    /// Writes some of `buf`.
    pub fn poll_write(&mut self, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match self {
            NetStream::Tcp(s) => Pin::new(s).poll_write(cx, buf),
            NetStream::Tls(s) => Pin::new(s).poll_write(cx, buf),
            NetStream::Local(s) => s.poll_write(cx, buf),
            NetStream::Closed => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
            NetStream::Detached => Poll::Ready(Ok(buf.len())),
        }
    }

    /// Flushes data buffered by TLS; a no-op for plain TCP.
    pub fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            NetStream::Tls(s) => Pin::new(s).poll_flush(cx),
            _ => Poll::Ready(Ok(())),
        }
    }

    /// Returns the underlying socket, or `None` if there is none.
    pub fn socket(&self) -> Option<&TcpStream> {
        match self {
            NetStream::Tcp(s) => Some(s),
            NetStream::Tls(s) => Some(s.get_ref().0),
            NetStream::Local(_) | NetStream::Closed | NetStream::Detached => None,
        }
    }

    /// Ready if data arrived or the peer closed since the last short read. Makes no system call without a
    /// readiness event, and registers the waker for the next one.
    pub fn poll_event(&self, cx: &mut Context<'_>) -> Poll<()> {
        if let NetStream::Local(s) = self {
            return s.poll_peek(cx).map(|_| ());
        }
        match self.socket() {
            Some(s) => s.poll_read_ready(cx).map(|_| ()),
            None if matches!(self, NetStream::Detached) => Poll::Pending,
            None => Poll::Ready(()),
        }
    }

    /// Returns how long ago the kernel last received data, to a few milliseconds; `None` if it does not say.
    pub(crate) fn received_ago(&self) -> Option<Duration> {
        received_ago(self.socket()?)
    }

    /// Inspects the receive buffer without consuming it. Returns `None` if nothing has arrived.
    pub fn peek(&self) -> Option<Peek> {
        let mut byte = [0u8; 1];
        let mut rb = ReadBuf::new(&mut byte);
        let mut cx = Context::from_waker(std::task::Waker::noop());
        let peeked = match (self, self.socket()) {
            (NetStream::Local(s), _) => s.poll_peek(&mut cx).map(Ok),
            (_, Some(s)) => s.poll_peek(&mut cx, &mut rb),
            (_, None) => return matches!(self, NetStream::Closed).then_some(Peek::Closed),
        };
        match peeked {
            Poll::Ready(Ok(0)) | Poll::Ready(Err(_)) => Some(Peek::Closed),
            Poll::Ready(Ok(_)) => Some(Peek::Bytes),
            Poll::Pending => None,
        }
    }
}

#[cfg(target_os = "linux")]
#[allow(unsafe_code)]
fn received_ago(socket: &TcpStream) -> Option<Duration> {
    use std::os::fd::AsRawFd;
    let mut length = size_of::<libc::tcp_info>() as libc::socklen_t;
    // SAFETY: `tcp_info` consists of integers, and the kernel writes at most `length` bytes to it.
    let (status, info) = unsafe {
        let mut info: libc::tcp_info = std::mem::zeroed();
        let fd = socket.as_raw_fd();
        let to = (&raw mut info).cast();
        (
            libc::getsockopt(fd, libc::IPPROTO_TCP, libc::TCP_INFO, to, &mut length),
            info,
        )
    };
    (status == 0).then(|| Duration::from_millis(info.tcpi_last_data_recv.into()))
}

#[cfg(not(target_os = "linux"))]
fn received_ago(_: &TcpStream) -> Option<Duration> {
    None
}

/// Unanswered keepalive probes before a connection counts as broken.
const KEEPALIVE_PROBES: u32 = 3;

/// Enables dead peer detection: TCP keepalive probes start after `keepalive` of silence, and sent bytes may
/// stay unacknowledged for at most `unacknowledged`.
pub fn enable_keepalive(
    tcp: &TcpStream,
    keepalive: Duration,
    unacknowledged: Duration,
) -> io::Result<()> {
    let socket = SockRef::from(tcp);
    let probes = TcpKeepalive::new()
        .with_time(keepalive)
        .with_interval((keepalive / KEEPALIVE_PROBES).max(Duration::from_secs(1)))
        .with_retries(KEEPALIVE_PROBES);
    socket.set_tcp_keepalive(&probes)?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(unacknowledged))?;
    #[cfg(not(target_os = "linux"))]
    let _ = unacknowledged;
    Ok(())
}

/// The state of a socket's receive buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Peek {
    /// Data is available.
    Bytes,
    /// The peer has closed its side, or the connection broke.
    Closed,
}
