//! Reads the acknowledged part of one shard's binlog, across failovers.
//!
//! A primary also sends commits that no replica has yet. At the first entry that may be one, the reader waits
//! for its next poll of the acknowledged position. So a busy shard is read in batches, and an idle one is
//! not polled.

use crate::context::ProducerContext;
use crate::entry::BinlogEntry;
use crate::error::ProducerError::{self, Incident, Transient};
use crate::error::Result;
use crate::parser::{EntryError, EntryParser};
use crate::read_limit::ReadLimit;
use crate::spool::RowSpool;
use catalog::ShardId;
use errors::number::ER_MASTER_FATAL_ERROR_READING_BINLOG;
use shard::{BinlogStream, GtidSet, ResumePoint, ServerConn, ShardError};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::{Duration, Instant};
use stream::checkpoint::ShardCheckpoint;
use supervisor::Backoff;
use tokio::sync::mpsc;
use wire::binlog::{self, BinlogGtid};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time that a commit gets for its acknowledgement before a poll.
const POLL_DELAY_MIN: Duration = Duration::from_millis(5);
/// When a missing acknowledgement is reported as an outage.
const ACKNOWLEDGEMENT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A server may also refuse a position once because it is shutting down.
const REFUSALS_MAX: u32 = 5;
/// A batch ends with the entry that reaches this many bytes of binlog.
const BATCH_BYTES: usize = 1 << 20;
const QUEUED_BATCHES_MAX: usize = 4;
/// Readers use server ids from here on. A server disconnects a reader if another one has the same id.
const SERVER_IDS_FROM: u32 = 0xE000_0000;

/// Consecutive entries of a shard.
pub(crate) struct EntryBatch {
    pub(crate) entries: VecDeque<BinlogEntry<RowSpool>>,
    /// Earlier batches have what was committed before this time.
    pub(crate) since: Instant,
    /// True if the shard had no further entry.
    pub(crate) is_last: bool,
    /// Why no further entries follow for now.
    pub(crate) obstacle: Option<ProducerError>,
}

impl EntryBatch {
    pub(crate) fn empty(since: Instant) -> Self {
        Self {
            entries: VecDeque::new(),
            since,
            is_last: false,
            obstacle: None,
        }
    }
}

/// Starts a reader, which ends when the receiver is dropped.
pub(crate) fn spawn(
    cx: Rc<ProducerContext>,
    shard: ShardId,
    from: &ShardCheckpoint,
    since: Instant,
) -> mpsc::Receiver<EntryBatch> {
    let (queue, batches) = mpsc::channel(QUEUED_BATCHES_MAX);
    let reader = ShardReader {
        cx,
        shard,
        queue: queue.clone(),
        batch: EntryBatch::empty(since),
        read: from.resume_after().clone(),
        published: from.consumed.clone(),
        polled_at: since,
        refusals: 0,
    };
    tokio::task::spawn_local(supervisor::inherit(async move {
        tokio::select! {
            _ = reader.run() => {}
            () = queue.closed() => {}
        }
    }));
    batches
}

struct ShardReader {
    cx: Rc<ProducerContext>,
    shard: ShardId,
    queue: mpsc::Sender<EntryBatch>,
    batch: EntryBatch,
    /// The position after the last entry in a batch.
    read: GtidSet,
    /// What the stream may have, and every primary therefore needs.
    published: GtidSet,
    polled_at: Instant,
    refusals: u32,
}

impl ShardReader {
    async fn run(mut self) -> Result<()> {
        let mut backoff = Backoff::fixed(RETRY_DELAY);
        loop {
            self.batch.obstacle = self.follow_primary().await.err();
            self.flush().await?;
            backoff.pause().await;
        }
    }

    /// Loses nothing if it is cancelled.
    async fn flush(&mut self) -> Result<()> {
        let place = self.queue.reserve().await?;
        let next = EntryBatch::empty(self.batch.since);
        place.send(std::mem::replace(&mut self.batch, next));
        Ok(())
    }

    async fn follow_primary(&mut self) -> Result<()> {
        let mut conn = self.cx.connect(self.shard).await?;
        let term = conn.term.clone();
        // A former primary may keep the connection open.
        let replaced = async {
            while !term.has_ended() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        tokio::select! {
            result = self.read_dump(&mut conn) => result,
            () = replaced => Err(Transient("it has a new primary".into())),
        }
    }

    async fn open_dump(&mut self, conn: &mut ServerConn) -> Result<BinlogStream> {
        conn.require_writable().await?;
        self.published.extend(&self.read);
        let lost = conn.missing_gtids(&self.published.to_string()).await?;
        if !lost.is_empty() {
            return Err(Incident(format!(
                "its primary has lost the transactions {lost}"
            )));
        }
        let from = ResumePoint {
            position: None,
            gtids: Some(self.read.clone()),
        };
        let dump = self.cx.connect(self.shard).await?;
        let server_id = SERVER_IDS_FROM | dump.thread_id;
        Ok(dump.read_binlog(server_id, &from).await?)
    }

    async fn read_dump(&mut self, conn: &mut ServerConn) -> Result<()> {
        let mut dump = self.open_dump(conn).await?;
        let mut parser = EntryParser::new(dump.checksummed);
        let mut limit = ReadLimit::default();
        let mut batch_bytes = 0;
        let mut idle_since: Option<Instant> = None;
        loop {
            let event = dump.next().await.map_err(|error| self.classify(error))?;
            if let Some(idle_since) = idle_since.take() {
                self.batch.since += idle_since.elapsed();
            }
            batch_bytes += event.len();
            limit.pass(&event, parser.is_checksummed())?;
            let is_at_end = match parser.push(&event) {
                Ok(Some(entry)) => {
                    self.wait_for_acknowledgement(conn, &mut limit, entry.gtid)
                        .await?;
                    self.read.advance(entry.gtid);
                    self.batch.entries.push_back(entry);
                    limit.is_reached(&self.read)
                }
                Ok(None) if binlog::is_heartbeat(&event) => {
                    self.batch.since = Instant::now();
                    true
                }
                Ok(None) => continue,
                Err(EntryError::Unreadable(error)) => return Err(Incident(error.to_string())),
                Err(error) => return Err(error.into()),
            };
            self.refusals = 0;
            if is_at_end || batch_bytes >= BATCH_BYTES {
                self.batch.is_last = is_at_end;
                self.flush().await?;
                batch_bytes = 0;
            }
            if is_at_end {
                self.batch.since = self.batch.since.max(self.polled_at);
                idle_since = Some(Instant::now());
            }
        }
    }

    async fn wait_for_acknowledgement(
        &mut self,
        conn: &mut ServerConn,
        limit: &mut ReadLimit,
        gtid: BinlogGtid,
    ) -> Result<()> {
        let mut began = None;
        while !limit.admits(gtid) {
            if !self.batch.entries.is_empty() {
                self.flush().await?;
            }
            if began.get_or_insert_with(Instant::now).elapsed() > ACKNOWLEDGEMENT_TIMEOUT {
                return Err(Transient(
                    "no replica has acknowledged its last commit".into(),
                ));
            }
            let pause = POLL_INTERVAL.saturating_sub(self.polled_at.elapsed());
            tokio::time::sleep(pause.max(POLL_DELAY_MIN)).await;
            self.polled_at = Instant::now();
            limit.poll(conn).await?;
            conn.confirm_visible_commits(self.batch.since + POLL_INTERVAL)
                .await?;
        }
        Ok(())
    }

    fn classify(&mut self, error: ShardError) -> ProducerError {
        if let ShardError::Server { err, .. } = &error
            && err.code == ER_MASTER_FATAL_ERROR_READING_BINLOG
        {
            self.refusals += 1;
            if self.refusals >= REFUSALS_MAX {
                return Incident(format!("its binlog is purged or damaged: {}", err.message));
            }
        }
        error.into()
    }
}
