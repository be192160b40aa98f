//! Requests by their command. Each goes behind what is planned for the connection, and none before that can
//! no longer fail it.

use super::ServerConn;
use crate::calls::CallClock;
use crate::error::ShardError;
use crate::prepared::{ONCE, StatementKey};
use std::task::{Context, Poll};
use std::time::Duration;
use wire::command::execute::Execution;
use wire::command::fetch::Fetch;
use wire::command::prepare::Prepared;
use wire::command::send_long_data::LongDataPiece;
use wire::command::{bulk_execute, field_list, ping, prepare, stmt_close};
use wire::framer::Expect;
use wire::packet::{HEADER_LEN, MAX_PAYLOAD};
use wire::reply::ErrPacket;

/// ER_MAX_PREPARED_STMT_COUNT_REACHED.
const TOO_MANY_PREPARED: u16 = 1461;
/// Pauses before a PREPARE is retried. Together they outlast a health check, at which other proxies evict.
const EVICTION_PAUSES_MS: [u64; 9] = [0, 5, 20, 100, 250, 500, 750, 1_000, 1_500];

impl ServerConn {
    /// Queues a statement as text; nothing is sent before the flush, unless something must be confirmed
    /// first.
    pub async fn query(&mut self, text: &[u8]) -> Result<(), ShardError> {
        self.put_query(text).await
    }

    /// Queues an execution of a statement that is prepared here, after `long` data of its parameters.
    pub async fn execute(
        &mut self,
        execution: &Execution<'_>,
        long: &[(u16, Vec<u8>)],
    ) -> Result<(), ShardError> {
        self.confirm_what_matters().await?;
        for (parameter, bytes) in long {
            let (id, parameter) = (execution.id, *parameter);
            LongDataPiece {
                id,
                parameter,
                bytes,
            }
            .put(&mut self.out);
        }
        let start = self.out.len();
        execution.put(&mut self.out);
        self.begins_answer(start);
        Ok(())
    }

    /// Queues many executions of a statement that is prepared here, in one command.
    pub async fn bulk_execute(
        &mut self,
        id: u32,
        types: &[u8],
        rows: &[u8],
    ) -> Result<(), ShardError> {
        self.confirm_what_matters().await?;
        let start = self.out.len();
        bulk_execute::put(&mut self.out, id, types, rows);
        self.begins_answer(start);
        Ok(())
    }

    /// Queues a read of the next rows of a cursor.
    pub async fn fetch(&mut self, fetch: Fetch) -> Result<(), ShardError> {
        self.confirm_what_matters().await?;
        let start = self.out.len();
        fetch.put(&mut self.out);
        self.begins_answer(start);
        Ok(())
    }

    /// Queues COM_FIELD_LIST with a client's body.
    pub async fn field_list(&mut self, body: &[u8]) -> Result<(), ShardError> {
        self.confirm().await?;
        let start = self.out.len();
        field_list::put(&mut self.out, body);
        self.begins_answer(start);
        Ok(())
    }

    pub(crate) fn put_ping(&mut self) {
        self.put_planned();
        let start = self.out.len();
        ping::put(&mut self.out);
        self.begins_answer(start);
    }

    /// A request is queued, whose first byte is at `start`: its answer is numbered on from its packets. A
    /// text that was written anew can have more of them than the client's.
    pub(crate) fn begins_answer(&mut self, start: usize) {
        let bytes = self.out.len().saturating_sub(start);
        let packets = 1 + bytes.saturating_sub(1) / (HEADER_LEN + MAX_PAYLOAD);
        // Numbers begin again after 255.
        self.answer_seq = packets as u8;
        self.dirty = true;
        // That was said of the request before, which may have failed.
        self.leaves_session = false;
        self.calls.iter_mut().for_each(CallClock::asks);
    }

    /// The server's id of a statement; prepared now if it is not yet.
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

    /// Notes a prepared statement and closes the one that has to go.
    pub fn remember(&mut self, key: StatementKey, id: u32) {
        if let Some(old) = self.prepared.put(key, id) {
            self.queue_close(old);
        }
    }

    /// Closes all statements prepared here.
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

    /// True if there has been an eviction since the last call.
    fn queue_evicted(&mut self) -> bool {
        let eviction = self.health.as_ref().map_or(0, |h| h.evictions());
        let is_new = self.prepared.note_eviction(eviction);
        if is_new {
            self.forget_prepared();
        }
        is_new
    }

    /// COM_STMT_CLOSE has no answer; it goes out with the next command.
    pub fn queue_close(&mut self, id: u32) {
        stmt_close::put(&mut self.out, id);
    }

    /// Prepares a statement, and reads all definitions. What is planned goes along: an execution comes
    /// after the answer. If the server has too many prepared statements, cached ones are evicted first.
    pub async fn prepare(
        &mut self,
        text: &[u8],
    ) -> Result<Result<Prepared, ErrPacket>, ShardError> {
        let mut pauses_ms = EVICTION_PAUSES_MS.into_iter();
        loop {
            self.queue_evicted();
            let refusal = match self.prepare_once(text).await? {
                Err(err) if err.code == TOO_MANY_PREPARED => err,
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
            // Boxed: every execution has this future in it.
            Box::pin(tokio::time::sleep(Duration::from_millis(pause_ms))).await;
        }
    }

    async fn prepare_once(
        &mut self,
        text: &[u8],
    ) -> Result<Result<Prepared, ErrPacket>, ShardError> {
        self.put_planned();
        let start = self.out.len();
        prepare::put(&mut self.out, text);
        self.begins_answer(start);
        let answer = self.own_answer(Expect::Prepare).await?;
        match answer.err {
            Some(err) => Ok(Err(err)),
            None => answer.prepared().map(Ok).map_err(|e| self.broken(e)),
        }
    }
}
