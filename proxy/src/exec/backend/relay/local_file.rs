//! LOAD DATA LOCAL: when the server requests a file, forwards the client's packets to the shard, up to an
//! empty one.

use super::{Relay, RelayError};
use crate::registry::Kill;
use shard::ShardPool;
use std::future::poll_fn;
use std::task::Poll;
use wire::packet::Header;

/// Number of packets between progress updates.
const PROGRESS_PACKETS: u64 = 64;

/// The result of waiting for the client's next packet.
enum ClientInput {
    Packet(Vec<u8>),
    /// KILL QUERY arrived before the next packet.
    KillQuery,
}

impl Relay<'_> {
    /// Forwards the file. A client cannot be stopped partway: after KILL QUERY the server discards the rest
    /// and reports the error at the end.
    pub(super) async fn send_file(&mut self, pool: &ShardPool) -> Result<(), RelayError> {
        self.flush_to_client(pool).await?;
        let (mut seq, mut packets) = (self.framer.next_seq(), 0u64);
        loop {
            let packet = match self.next_packet(seq).await? {
                ClientInput::Packet(packet) => packet,
                ClientInput::KillQuery => {
                    self.killed = true;
                    self.kill_query(&pool.login).await?;
                    continue;
                }
            };
            self.end.file_bytes += packet.len() as u64;
            if self.end.file_bytes > self.options.file_bytes_max && !self.killed {
                self.killed = true;
                self.kill_query(&pool.login).await?;
            }
            if packets.is_multiple_of(PROGRESS_PACKETS) {
                let received = self.end.file_bytes >> 20;
                self.info.set_progress(format!("{received} MiB received"));
            }
            packets += 1;
            let head = Header {
                len: packet.len(),
                seq: seq.wrapping_add(self.seq_shift),
            };
            self.conn.queue_raw(&head.bytes());
            self.conn.queue_raw(&packet);
            seq = seq.wrapping_add(1);
            let sent = self.conn.flush().await;
            sent.map_err(|error| RelayError::Shard {
                error,
                resumable: true,
            })?;
            if packet.is_empty() {
                break;
            }
        }
        self.framer.file_sent();
        if self.seq_shift != 0 {
            // The client's own packets advance the sequence id too.
            self.framer.renumber_from(seq);
        }
        self.io.seq = seq;
        Ok(())
    }

    /// Reads the client's next packet, which must arrive within the read timeout.
    async fn next_packet(&mut self, seq: u8) -> Result<ClientInput, RelayError> {
        let (io, info, killed) = (&mut *self.io, self.info, self.killed);
        let limit = io.read_timeout;
        let mut packet = Vec::new();
        let read = poll_fn(|cx| {
            info.register(cx.waker());
            match info.kill_state() {
                Kill::Connection | Kill::Idle => return Poll::Ready(Err(RelayError::Gone)),
                Kill::Query if !killed => return Poll::Ready(Ok(None)),
                _ => {}
            }
            let read = io.poll_payload(cx, seq, wire::MAX_PAYLOAD, &mut packet);
            read.map(|r| r.map(Some).map_err(|_| RelayError::Gone))
        });
        match tokio::time::timeout(limit, read).await {
            Ok(Ok(Some(()))) => Ok(ClientInput::Packet(packet)),
            Ok(Ok(None)) => Ok(ClientInput::KillQuery),
            Ok(Err(e)) => Err(e),
            Err(_) => Err(RelayError::Gone),
        }
    }
}
