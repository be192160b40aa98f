//! An in-process stream that can be inspected without consuming it, as a socket can.

use std::io;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};

/// A stream, and the byte that was read ahead from it.
#[derive(Debug)]
pub struct LocalStream(Mutex<(DuplexStream, Option<u8>)>);

impl From<DuplexStream> for LocalStream {
    fn from(stream: DuplexStream) -> Self {
        Self(Mutex::new((stream, None)))
    }
}

impl LocalStream {
    pub(super) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (stream, ahead) = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        match ahead.take_if(|_| buf.remaining() > 0) {
            Some(byte) => {
                buf.put_slice(&[byte]);
                Poll::Ready(Ok(()))
            }
            None => Pin::new(stream).poll_read(cx, buf),
        }
    }

    pub(super) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let (stream, _) = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        Pin::new(stream).poll_write(cx, buf)
    }

    /// Returns 1 if there is a byte to read, and 0 at the end of the stream.
    pub(super) fn poll_peek(&self, cx: &mut Context<'_>) -> Poll<usize> {
        let (stream, ahead) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if ahead.is_none() {
            let mut byte = [0];
            let mut buf = ReadBuf::new(&mut byte);
            // An error leaves the buffer empty.
            let _ = ready!(Pin::new(stream).poll_read(cx, &mut buf));
            *ahead = buf.filled().first().copied();
        }
        Poll::Ready(ahead.iter().count())
    }
}
