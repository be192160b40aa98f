//! Queues protocol commands. Each follows the planned prefixes, and cannot run if a prefix that it depends on
//! fails.

use super::ServerConn;
use crate::call_timing::CallTimer;
use crate::error::ShardError;
use crate::prepared::{ONCE, StatementKey};
use errors::number::ER_MAX_PREPARED_STMT_COUNT_REACHED;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use wire::command::execute::Execution;
use wire::command::fetch::Fetch;
use wire::command::prepare::Prepared;
use wire::command::send_long_data::LongDataPiece;
use wire::command::{bulk_execute, field_list, ping, prepare, stmt_close};
use wire::framer::Expect;
use wire::packet::{HEADER_LEN, MAX_PAYLOAD};
use wire::reply::ErrPacket;

/// Pauses before a PREPARE is retried. Together they outlast a health check, at which other proxies evict.
const EVICTION_PAUSES_MS: [u64; 9] = [0, 5, 20, 100, 250, 500, 750, 1_000, 1_500];

impl ServerConn {
    /// Queues a COM_QUERY. Nothing is sent until the flush, unless prefixes must be confirmed first.
    pub async fn query(&mut self, text: &[u8]) -> Result<(), ShardError> {
        self.put_query(text).await
    }

    /// Queues COM_STMT_EXECUTE, preceded by the `long` data of its parameters.
    pub async fn execute(
        &mut self,
        execution: &Execution<'_>,
        long: &[(u16, Vec<u8>)],
    ) -> Result<(), ShardError> {
        self.confirm_required().await?;
        for (parameter, bytes) in long {
            let id = execution.id;
            let parameter = *parameter;
            LongDataPiece {
                id,
                parameter,
                bytes,
            }
            .put(&mut self.out);
        }
        let start = self.out.len();
        execution.put(&mut self.out);
        self.note_request(start);
        Ok(())
    }

    /// Queues COM_STMT_BULK_EXECUTE for a statement prepared on this connection.
    pub async fn bulk_execute(
        &mut self,
        id: u32,
        types: &[u8],
        rows: &[u8],
    ) -> Result<(), ShardError> {
        self.confirm_required().await?;
        let start = self.out.len();
        bulk_execute::put(&mut self.out, id, types, rows);
        self.note_request(start);
        Ok(())
    }

    /// Queues COM_STMT_FETCH for the next rows of a cursor.
    pub async fn fetch(&mut self, fetch: Fetch) -> Result<(), ShardError> {
        self.confirm_required().await?;
        let start = self.out.len();
        fetch.put(&mut self.out);
        self.note_request(start);
        Ok(())
    }

    /// Queues COM_FIELD_LIST with a client's body.
    pub async fn field_list(&mut self, body: &[u8]) -> Result<(), ShardError> {
        self.confirm().await?;
        let start = self.out.len();
        field_list::put(&mut self.out, body);
        self.note_request(start);
        Ok(())
    }

    pub(crate) fn put_ping(&mut self) {
        self.put_planned();
        let start = self.out.len();
        ping::put(&mut self.out);
        self.note_request(start);
    }

    /// Records that a request was queued at offset `start`. The response's sequence ids continue from the
    /// request's packets, and a rewritten statement can have more packets than the client's.
    pub(crate) fn note_request(&mut self, start: usize) {
        let bytes = self.out.len().saturating_sub(start);
        let packets = 1 + bytes.saturating_sub(1) / (HEADER_LEN + MAX_PAYLOAD);
        // Sequence ids wrap around after 255.
        self.response_seq = packets as u8;
        self.requested_at = Instant::now();
        self.dirty = true;
        // The flag applied to the previous request, which may have failed without clearing it.
        self.leaves_session = false;
        self.may_run_code.take_if(|may_run| *may_run);
        self.calls.iter_mut().for_each(CallTimer::on_request);
        // A pooled connection serves clients, whichever task has opened it.
        if let Some(meter) = &mut self.meter
            && self.pooled.is_none()
        {
            meter.on_request(self.out.get(start..).unwrap_or_default());
        }
    }

    /// Returns the server's id for a statement, preparing it first if it is not cached.
    pub async fn statement(
        &mut self,
        key: StatementKey,
        text: &[u8],
    ) -> Result<Result<u32, ErrPacket>, ShardError> {
        if key != ONCE
            && let Some(id) = self.prepared.get(key)
        {
            return Ok(Ok(id));
        }
        match self.prepare(text).await? {
            Err(err) => Ok(Err(err)),
            Ok(p) => {
                self.remember(key, p.id);
                Ok(Ok(p.id))
            }
        }
    }

    /// Caches a prepared statement and closes the one that it evicts.
    pub fn remember(&mut self, key: StatementKey, id: u32) {
        if let Some(old) = self.prepared.put(key, id) {
            self.queue_close(old);
        }
    }

    /// Closes all cached prepared statements.
    pub fn forget_prepared(&mut self) {
        for id in self.prepared.take_all() {
            self.queue_close(id);
        }
    }

    /// Closes the cached statements of an idle connection if its instance has had an eviction. False if the
    /// requests could not be sent at once.
    pub fn follow_eviction(&mut self, cx: &mut Context<'_>) -> bool {
        if self.dirty || !self.queue_evicted() {
            return true;
        }
        matches!(self.poll_flush(cx), Poll::Ready(Ok(())))
    }

    /// Queues closes for all cached statements and returns true if there was an eviction since the last call.
    fn queue_evicted(&mut self) -> bool {
        let eviction = self.health.as_ref().map_or(0, |h| h.evictions());
        let is_new = self.prepared.note_eviction(eviction);
        if is_new {
            self.forget_prepared();
        }
        is_new
    }

    /// Queues COM_STMT_CLOSE, which has no response and is sent with the next command.
    pub fn queue_close(&mut self, id: u32) {
        stmt_close::put(&mut self.out, id);
    }

    /// Prepares a statement and reads its parameter and column definitions. Planned prefixes are sent along,
    /// which is safe because execution follows the response. If the server has too many prepared statements,
    /// cached ones are evicted first.
    pub async fn prepare(
        &mut self,
        text: &[u8],
    ) -> Result<Result<Prepared, ErrPacket>, ShardError> {
        if let Some(health) = &self.health {
            health.note_prepare();
        }
        let mut pauses_ms = EVICTION_PAUSES_MS.into_iter();
        loop {
            self.queue_evicted();
            let refusal = match self.prepare_once(text).await? {
                Err(err) if err.code == ER_MAX_PREPARED_STMT_COUNT_REACHED => err,
                done => return Ok(done),
            };
            let health = self.health.as_ref();
            let is_disabled = health.is_some_and(|h| h.detail().defaults.max_prepared() == 0);
            let Some(pause_ms) = pauses_ms.next().filter(|_| !is_disabled) else {
                return Ok(Err(refusal));
            };
            if let Some(health) = health {
                health.evict_prepared();
            }
            self.forget_prepared();
            // Boxed, because this future is embedded in that of every execution.
            Box::pin(tokio::time::sleep(Duration::from_millis(pause_ms))).await;
        }
    }

    /// Prepares an internal statement and returns its id, which the caller must close.
    pub async fn prepare_internal(&mut self, text: &[u8]) -> Result<u32, ShardError> {
        let prepared = self.prepare(text).await?;
        Ok(prepared.map_err(|err| self.server_error(err))?.id)
    }

    async fn prepare_once(
        &mut self,
        text: &[u8],
    ) -> Result<Result<Prepared, ErrPacket>, ShardError> {
        self.put_planned();
        let start = self.out.len();
        prepare::put(&mut self.out, text);
        self.note_request(start);
        let response = self.read_response(Expect::Prepare).await?;
        match response.err {
            Some(err) => Ok(Err(err)),
            None => response.prepared().map(Ok).map_err(|e| self.broken(e)),
        }
    }
}
