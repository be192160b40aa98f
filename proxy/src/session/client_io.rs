//! The client connection: reads commands and writes packets, with optional compression and TLS.

use crate::input_budget::{BufferShare, UNCOUNTED_BYTES};
use crate::users::LoginUser;
use errors::ProtocolError;
use shard::NetStream;
use shard::net::Peek;
use shard::read_buffer::with_scratch;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use wire::cached_columns::{ColumnsFilter, SentColumns};
use wire::caps::{CLIENT_COMPRESS, CLIENT_DEPRECATE_EOF, MARIADB_CLIENT_CACHE_METADATA};
use wire::compress::FrameError;
use wire::compress::{plain_len, put_frames, take_frame};
use wire::packet::{NextPayload, PacketError, next_payload, put_packet, put_packet_with};
use wire::reply::{ErrPacket, OkPacket};

/// Bytes of output that may be queued for a slow client before the proxy stops reading from the source.
pub(crate) const OUT_BYTES_MAX: usize = 64 * 1024;
/// Buffers larger than this are freed when the session is idle.
const IDLE_BUFFER_BYTES: usize = 2 * 1024;

#[derive(Debug, Default)]
struct Compression {
    raw: Vec<u8>,
    seq: u8,
}

/// A position in the output queue, and the sequence number of the packet there.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct OutputMark {
    pub offset: usize,
    pub seq: u8,
}

/// The reason why no more commands can be read.
#[derive(Debug)]
pub(crate) enum ReadEnd {
    /// The client disconnected or the connection broke.
    Gone,
    /// A packet is invalid.
    Bad(ProtocolError),
    /// A compressed frame is invalid.
    BadFrame(ProtocolError),
}

fn bad_front(error: PacketError) -> ReadEnd {
    ReadEnd::Bad(match error {
        PacketError::OutOfOrder { got, expected } => {
            ProtocolError::PacketsOutOfOrder { got, expected }
        }
        PacketError::TooLarge { len, max } => ProtocolError::PacketTooLarge { bytes: len, max },
    })
}

fn bad_frame(e: FrameError) -> ReadEnd {
    let detail = e.to_string();
    ReadEnd::BadFrame(ProtocolError::Uncompress { detail })
}

/// The client's stream and buffers.
#[derive(Debug)]
pub(crate) struct ClientIo {
    pub stream: NetStream,
    inbuf: Vec<u8>,
    out: Vec<u8>,
    out_at: usize,
    /// The bytes written to the socket instead of `out` when output is compressed or filtered.
    framed: Vec<u8>,
    compression: Option<Box<Compression>>,
    /// Omits column definitions for a client that caches them.
    filter: Option<Box<ColumnsFilter>>,
    /// Sequence number of the next outgoing packet.
    pub seq: u8,
    /// The position of the packet that ends the statement's rows, while it can still be replaced.
    pub rows_end: Option<OutputMark>,
    /// The negotiated capability flags.
    pub capabilities: u64,
    /// This connection's reservation in the process-wide buffer budget.
    share: BufferShare,
    /// How long a write may wait for the client to read.
    pub write_timeout: Duration,
    /// Time that the statement has spent waiting for the client to read its response.
    pub blocked: Duration,
    /// How long to wait for data that was requested from the client.
    pub read_timeout: Duration,
    /// Bytes received and sent on the stream.
    bytes: (u64, u64),
    /// The client's user, for rewriting server errors that name the shard account.
    pub user: Arc<LoginUser>,
}

impl ClientIo {
    /// Wraps a new connection.
    pub(crate) fn new(
        stream: NetStream,
        share: BufferShare,
        write_timeout: Duration,
        read_timeout: Duration,
    ) -> Self {
        Self {
            stream,
            inbuf: Vec::new(),
            out: Vec::new(),
            out_at: 0,
            framed: Vec::new(),
            compression: None,
            filter: None,
            seq: 0,
            rows_end: None,
            capabilities: 0,
            share,
            bytes: (0, 0),
            user: Arc::default(),
            write_timeout,
            read_timeout,
            blocked: Duration::ZERO,
        }
    }

    /// Enables compression and metadata caching after login, if the client requested them.
    pub(crate) fn logged_in(&mut self) {
        let has = |flag| self.capabilities & flag != 0;
        self.compression = has(CLIENT_COMPRESS).then(Box::default);
        self.filter = has(MARIADB_CLIENT_CACHE_METADATA).then(Box::default);
    }

    /// Starts the response to the next command, which has no result sets unless `expect_results` is called.
    pub(crate) fn begin_response(&mut self) {
        if let Some(filter) = &mut self.filter {
            filter.expect_no_results();
        }
    }

    /// Declares that the response may have result sets. `sent` holds the column definitions that the client
    /// has cached.
    pub(crate) fn expect_results(&mut self, sent: Option<&SentColumns>) {
        if let Some(filter) = &mut self.filter {
            filter.expect_results(self.capabilities & CLIENT_DEPRECATE_EOF != 0, sent.cloned());
        }
    }

    /// Returns true if queued bytes are written to the socket unchanged.
    fn is_plain(&self) -> bool {
        self.compression.is_none() && self.filter.is_none()
    }

    /// Returns true if the compressed protocol is in use.
    pub(crate) fn is_compressed(&self) -> bool {
        self.compression.is_some()
    }

    /// Returns the bytes received from and sent to the client.
    pub(crate) fn bytes(&self) -> (u64, u64) {
        self.bytes
    }

    /// Returns true if bytes of the next packet have already arrived, which is not allowed before TLS starts.
    pub(crate) fn has_input(&self) -> bool {
        !self.inbuf.is_empty()
    }

    /// Returns true if the client has disconnected. Otherwise a disconnect wakes the task.
    pub(crate) fn is_closed(&self, cx: &mut Context<'_>) -> bool {
        while self.stream.poll_event(cx).is_ready() {
            match self.stream.peek() {
                Some(Peek::Closed) => return true,
                // The client has sent its next command early.
                Some(Peek::Bytes) => break,
                None => {}
            }
        }
        false
    }

    /// Frees large buffers while the session is idle.
    pub(crate) fn shrink(&mut self) {
        for buf in [&mut self.inbuf, &mut self.out, &mut self.framed] {
            if buf.is_empty() && buf.capacity() > IDLE_BUFFER_BYTES {
                *buf = Vec::new();
            }
        }
        if self.inbuf.capacity() <= UNCOUNTED_BYTES {
            self.share.release();
        }
    }

    fn budget_exhausted(&self, bytes: usize) -> ReadEnd {
        let used = self.share.budget().used();
        let max = self.share.budget().max();
        ReadEnd::Bad(ProtocolError::BuffersFull { bytes, used, max })
    }

    /// Reads the next payload into `into`. Its first packet must have sequence number `seq`.
    pub(crate) fn poll_payload(
        &mut self,
        cx: &mut Context<'_>,
        seq: u8,
        max: usize,
        into: &mut Vec<u8>,
    ) -> Poll<Result<(), ReadEnd>> {
        loop {
            match next_payload(&self.inbuf, seq, max) {
                Err(e) => return Poll::Ready(Err(bad_front(e))),
                Ok(NextPayload::Whole {
                    payload,
                    consumed,
                    seq,
                }) => {
                    into.clear();
                    into.extend_from_slice(&self.inbuf[payload]);
                    self.consume(consumed, seq);
                    return Poll::Ready(Ok(()));
                }
                Ok(NextPayload::Joined {
                    payload,
                    consumed,
                    seq,
                }) => {
                    *into = payload;
                    self.consume(consumed, seq);
                    return Poll::Ready(Ok(()));
                }
                Ok(NextPayload::Need(_)) => ready!(self.poll_fill(cx))?,
            }
        }
    }

    fn consume(&mut self, consumed: usize, seq: u8) {
        if consumed == self.inbuf.len() {
            self.inbuf.clear();
        } else {
            self.inbuf.drain(..consumed);
        }
        self.seq = seq.wrapping_add(1);
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ReadEnd>> {
        // Decompress one frame at a time, as it is needed.
        if self.unpack_frame()? {
            return Poll::Ready(Ok(()));
        }
        let read = with_scratch(|buf| {
            let n = match self.stream.poll_read(cx, buf) {
                Poll::Ready(Ok(n)) if n > 0 => n,
                Poll::Ready(_) => return Poll::Ready(Err(ReadEnd::Gone)),
                Poll::Pending => return Poll::Pending,
            };
            self.bytes.0 += n as u64;
            let packed = self.compression.as_ref().map_or(0, |c| c.raw.len());
            let bytes = self.inbuf.len() + packed + n;
            if !self.share.grow_to(bytes) {
                return Poll::Ready(Err(self.budget_exhausted(bytes)));
            }
            match &mut self.compression {
                None => self.inbuf.extend_from_slice(&buf[..n]),
                Some(c) => c.raw.extend_from_slice(&buf[..n]),
            }
            Poll::Ready(Ok(()))
        });
        ready!(read)?;
        Poll::Ready(self.unpack_frame().map(drop))
    }

    /// Decompresses the next frame, if it has arrived completely.
    fn unpack_frame(&mut self) -> Result<bool, ReadEnd> {
        let Some(c) = &mut self.compression else {
            return Ok(false);
        };
        let Some(plain) = plain_len(&c.raw) else {
            return Ok(false);
        };
        let bytes = self.inbuf.len() + c.raw.len() + plain;
        if !self.share.grow_to(bytes) {
            return Err(self.budget_exhausted(bytes));
        }
        match take_frame(&c.raw, &mut self.inbuf).map_err(bad_frame)? {
            None => Ok(false),
            Some((used, seq)) => {
                c.raw.drain(..used);
                c.seq = seq.wrapping_add(1);
                Ok(true)
            }
        }
    }

    /// Reads the next payload.
    pub(crate) async fn payload(&mut self, seq: u8, max: usize) -> Result<Vec<u8>, ReadEnd> {
        let mut out = Vec::new();
        poll_fn(|cx| self.poll_payload(cx, seq, max, &mut out)).await?;
        Ok(out)
    }

    /// Reads the next payload and no further, because the bytes after a TLS request belong to TLS.
    pub(crate) async fn payload_exactly(
        &mut self,
        seq: u8,
        max: usize,
    ) -> Result<Vec<u8>, ReadEnd> {
        loop {
            let need = match next_payload(&self.inbuf, seq, max).map_err(bad_front)? {
                NextPayload::Need(n) => n.saturating_sub(self.inbuf.len()).max(1),
                _ => return self.payload(seq, max).await,
            };
            let mut buf = vec![0; need];
            let n = poll_fn(|cx| self.stream.poll_read(cx, &mut buf)).await;
            match n {
                Ok(n) if n > 0 => self.inbuf.extend_from_slice(&buf[..n]),
                _ => return Err(ReadEnd::Gone),
            }
        }
    }

    /// Returns the current end of the output queue. The mark is valid until the queue is flushed.
    pub(crate) fn mark(&self) -> OutputMark {
        OutputMark {
            offset: self.out.len(),
            seq: self.seq,
        }
    }

    /// Discards everything queued after a mark.
    pub(crate) fn rewind(&mut self, mark: OutputMark) {
        self.out.truncate(mark.offset);
        self.seq = mark.seq;
        self.rows_end = None;
    }

    /// Queues bytes that are already framed as packets.
    pub(crate) fn put_raw(&mut self, packets: &[u8]) {
        self.out.extend_from_slice(packets);
    }

    /// Queues a packet.
    pub(crate) fn put(&mut self, payload: &[u8]) {
        put_packet(&mut self.out, &mut self.seq, payload);
    }

    /// Queues a packet that `fill` writes.
    pub(crate) fn put_with(&mut self, fill: impl FnOnce(&mut Vec<u8>)) {
        put_packet_with(&mut self.out, &mut self.seq, fill);
    }

    /// Queues packets written by `fill`, which assigns their sequence numbers.
    pub(crate) fn put_packets(&mut self, fill: impl FnOnce(&mut Vec<u8>, &mut u8)) {
        fill(&mut self.out, &mut self.seq);
    }

    /// Queues an OK packet.
    pub(crate) fn put_ok(&mut self, ok: &OkPacket) {
        let caps = self.capabilities;
        self.put_with(|b| ok.encode(b, 0, caps));
    }

    /// Queues an ERR packet.
    pub(crate) fn put_err(&mut self, err: &ErrPacket) {
        self.put_with(|b| err.encode(b));
    }

    /// Returns the number of queued bytes, compressed or not.
    pub(crate) fn queued(&self) -> usize {
        self.out.len() + self.framed.len() - self.out_at
    }

    /// Relays bytes: directly to the socket if nothing is queued, and the remainder to the queue.
    pub(crate) fn poll_pass(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> io::Result<()> {
        let mut at = 0;
        if self.out.is_empty() && self.is_plain() && bytes.len() >= 4096 {
            while at < bytes.len() {
                match self.stream.poll_write(cx, &bytes[at..]) {
                    Poll::Ready(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
                    Poll::Ready(Ok(n)) => {
                        at += n;
                        self.bytes.1 += n as u64;
                    }
                    Poll::Ready(Err(e)) => return Err(e),
                    Poll::Pending => break,
                }
            }
        }
        self.out.extend_from_slice(&bytes[at..]);
        Ok(())
    }

    /// Filters and compresses the queue into the bytes for the socket.
    fn frame(&mut self) -> Result<(), wire::Malformed> {
        let Some(c) = &mut self.compression else {
            let filter = self.filter.as_mut();
            return filter.map_or(Ok(()), |f| f.pass(&mut self.out, &mut self.framed));
        };
        if let Some(filter) = &mut self.filter {
            let mut filtered = Vec::new();
            filter.pass(&mut self.out, &mut filtered)?;
            self.out = filtered;
        }
        if !self.out.is_empty() {
            put_frames(&mut self.framed, &mut c.seq, &self.out);
            self.out.clear();
        }
        Ok(())
    }

    /// Writes the queue to the socket.
    pub(crate) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.rows_end = None;
        let buf = if self.is_plain() {
            &mut self.out
        } else {
            self.frame().map_err(io::Error::other)?;
            &mut self.framed
        };
        while self.out_at < buf.len() {
            match self.stream.poll_write(cx, &buf[self.out_at..]) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(Ok(n)) => {
                    self.out_at += n;
                    self.bytes.1 += n as u64;
                }
                Poll::Ready(Err(e)) => return Poll::Ready(Err(e)),
                Poll::Pending => return Poll::Pending,
            }
        }
        buf.clear();
        self.out_at = 0;
        self.stream.poll_flush(cx)
    }

    /// Writes the queue to the socket, subject to the write timeout.
    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        // The socket usually accepts everything at once, which avoids creating a timer.
        let mut cx = Context::from_waker(std::task::Waker::noop());
        if let Poll::Ready(r) = self.poll_flush(&mut cx) {
            return r;
        }
        let limit = self.write_timeout;
        let since = Instant::now();
        let flushed = tokio::time::timeout(limit, poll_fn(|cx| self.poll_flush(cx))).await;
        self.blocked += since.elapsed();
        match flushed {
            Ok(r) => r,
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}
