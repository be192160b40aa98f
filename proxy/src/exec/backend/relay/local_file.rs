//! LOAD DATA LOCAL: when the server requests a file, forwards the client's packets to the shard, up to an
//! empty one.

use super::{Relay, RelayError};
use shard::ShardPool;
use std::future::poll_fn;
use std::task::Poll;
use wire::packet::Header;

/// Number of packets between progress updates.
const PROGRESS_PACKETS: u64 = 64;

impl Relay<'_> {
    /// Forwards the file. A client cannot be stopped partway: after KILL QUERY the server discards the rest
    /// and reports the error at the end.
    pub(super) async fn send_file(&mut self, pool: &ShardPool) -> Result<(), RelayError> {
        self.flush_to_client(pool).await?;
        let mut seq = self.framer.next_seq();
        let mut packets = 0u64;
        loop {
            let Some(packet) = self.next_packet(seq).await? else {
                self.kill_query(&pool.login).await?;
                continue;
            };
            self.end.file_bytes += packet.len() as u64;
            if self.end.file_bytes > self.options.file_bytes_max && !self.end.killed {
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
            self.conn.flush().await.map_err(RelayError::resumable)?;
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

    /// Reads the client's next packet, which must arrive within the read timeout. `None` after KILL QUERY.
    async fn next_packet(&mut self, seq: u8) -> Result<Option<Vec<u8>>, RelayError> {
        let limit = self.io.read_timeout;
        let read = poll_fn(|cx| {
            if self.must_kill_query(cx)? {
                return Poll::Ready(Ok(None));
            }
            let mut packet = Vec::new();
            let read = self
                .io
                .poll_payload(cx, seq, wire::MAX_PAYLOAD, &mut packet);
            read.map_ok(|()| Some(packet)).map_err(|_| RelayError::Gone)
        });
        let read = tokio::time::timeout(limit, read).await;
        read.unwrap_or(Err(RelayError::Gone))
    }
}
