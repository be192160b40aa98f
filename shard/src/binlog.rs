//! The binary log of a server, event by event, from a position on.

use crate::conn::ServerConn;
use crate::error::ShardError;
use std::future::poll_fn;
use std::time::Duration;
use wire::binlog::put_dump;
use wire::packet::{Front, front};
use wire::reply::ErrPacket;

/// The server sends a sign of life this often when nothing is written.
const HEARTBEAT: Duration = Duration::from_millis(500);
/// A server that is silent for so long does not send the log any more.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// An event longer than this cannot be read; servers send none above 1 GiB.
const EVENT_BYTES_MAX: usize = 1 << 30;

/// A place in a server's binary log.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// Number of digits and name of the file: later files are greater.
    pub file: (usize, String),
    /// Bytes into it.
    pub offset: u64,
}

impl LogPosition {
    /// In a file of this name.
    pub fn new(file: &str, offset: u64) -> Self {
        let file = (file.len(), file.to_string());
        Self { file, offset }
    }
}

impl std::fmt::Display for LogPosition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.file.1, self.offset)
    }
}

/// The log, as it comes.
pub struct LogStream {
    conn: ServerConn,
    buf: Vec<u8>,
    /// Bytes of the buffer that were taken.
    at: usize,
    seq: u8,
    /// Events have a checksum behind them.
    pub checksummed: bool,
}

impl ServerConn {
    /// The server's number among those that replicate from each other: a position is one in its log alone.
    pub async fn server_id(&mut self) -> Result<u64, ShardError> {
        let id = self.run("SELECT @@server_id").await?.number();
        id.ok_or_else(|| self.broken("the number of a server"))
    }

    /// The file, the position, and the filters; nothing if the server writes no log.
    async fn log_status(&mut self) -> Result<Vec<String>, ShardError> {
        let new_words = match self.version.contains("MariaDB") {
            true => None,
            // MySQL before 8.2 has the old words alone, and 8.4 the new ones.
            false => self.run("SHOW BINARY LOG STATUS").await.ok(),
        };
        let answer = match new_words {
            Some(answer) => answer,
            None => self.run("SHOW MASTER STATUS").await?,
        };
        let rows = answer.text_rows().map_err(|e| self.broken(e))?;
        Ok(rows.into_iter().next().unwrap_or_default())
    }

    /// The databases of `--binlog-do-db` and of `--binlog-ignore-db`, each with commas between them.
    pub async fn log_filters(&mut self) -> Result<(String, String), ShardError> {
        let mut lists = self.log_status().await?.into_iter().skip(2);
        Ok((
            lists.next().unwrap_or_default(),
            lists.next().unwrap_or_default(),
        ))
    }

    /// Where the next change will stand in the log; `None` if the server writes none.
    pub async fn log_position(&mut self) -> Result<Option<LogPosition>, ShardError> {
        let [file, offset, ..] = &self.log_status().await?[..] else {
            return Ok(None);
        };
        let offset = offset.parse().map_err(|_| self.broken("a log position"))?;
        Ok(Some(LogPosition::new(file, offset)))
    }

    /// Reads the log from a position on, as the replica with this number. The connection does nothing else.
    pub async fn read_log(
        mut self,
        server_id: u32,
        from: &LogPosition,
    ) -> Result<LogStream, ShardError> {
        let checksum = self.run("SELECT @@global.binlog_checksum").await?;
        let rows = checksum.text_rows().map_err(|e| self.broken(e))?;
        let checksummed = rows
            .first()
            .and_then(|r| r.first())
            .is_some_and(|c| c != "NONE");
        let mariadb = self.version.contains("MariaDB");
        let word = if mariadb { "master" } else { "source" };
        let heartbeat = HEARTBEAT.as_nanos();
        for set in [
            "SET @master_binlog_checksum = @@global.binlog_checksum".to_string(),
            "SET @source_binlog_checksum = @@global.binlog_checksum".to_string(),
            format!("SET @{word}_heartbeat_period = {heartbeat}"),
            // Without it MariaDB shows its own events as others.
            "SET @mariadb_slave_capability = 4".to_string(),
        ] {
            self.run(&set).await?;
        }
        let mut request = Vec::new();
        let offset = u32::try_from(from.offset).map_err(|_| self.broken("a log above 4 GiB"))?;
        put_dump(&mut request, server_id, from.file.1.as_bytes(), offset);
        self.queue_raw(&request);
        self.flush().await?;
        Ok(LogStream {
            conn: self,
            buf: Vec::new(),
            at: 0,
            seq: 1,
            checksummed,
        })
    }
}

impl LogStream {
    /// The next event.
    pub async fn next(&mut self) -> Result<Vec<u8>, ShardError> {
        loop {
            let found = front(&self.buf[self.at..], self.seq, EVENT_BYTES_MAX);
            let found = found.map_err(|e| self.conn.broken(e))?;
            let (payload, consumed, seq) = match &found {
                Front::Need(_) => {
                    self.fill().await?;
                    continue;
                }
                Front::Whole {
                    payload,
                    consumed,
                    seq,
                } => (&self.buf[self.at..][payload.clone()], consumed, seq),
                Front::Joined {
                    payload,
                    consumed,
                    seq,
                } => (&payload[..], consumed, seq),
            };
            let event = match payload.split_first() {
                Some((0, event)) => Ok(event.to_vec()),
                Some((0xff, _)) => Err(ErrPacket::decode(payload)),
                _ => return Err(self.conn.broken("the binary log ended")),
            };
            self.at += consumed;
            self.seq = seq.wrapping_add(1);
            return event.map_err(|err| match err {
                Ok(err) => {
                    let shard = self.conn.shard.to_string();
                    ShardError::Server { shard, err }
                }
                Err(e) => self.conn.broken(e),
            });
        }
    }

    async fn fill(&mut self) -> Result<(), ShardError> {
        self.buf.drain(..self.at);
        self.at = 0;
        let Self { conn, buf, .. } = self;
        let read = poll_fn(|cx| {
            conn.poll_read_with(cx, |bytes| {
                buf.extend_from_slice(bytes);
                (bytes.len(), ())
            })
        });
        match tokio::time::timeout(SILENCE_MAX, read).await {
            Ok(read) => read,
            Err(_) => Err(self.conn.broken("no sign of life from the binary log")),
        }
    }
}
