//! Relays a shard's response to the client. Packets are forwarded undecoded; only those that end a result are
//! inspected. Any other sink gets the response row by row. A final OK or ERR packet is left to the caller.

mod column_names;
mod local_file;
mod options;
mod packets;
mod rows;

pub(crate) use options::{Part, RelayEnd, RelayOptions, Writes};

use self::packets::{PassError, pass};
use crate::registry::{Kill, SessionInfo};
use crate::session::client_io::{ClientIo, OUT_BYTES_MAX};
use errors::AvailabilityError;
use shard::{ServerConn, ShardError, ShardPool};
use stats::activity::SessionWait;
use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use wire::framer::Framer;

/// Interval for checking whether a blocked client is reading.
const CLIENT_POLL: Duration = Duration::from_millis(250);

/// The reason that a response could not be relayed.
#[derive(Debug)]
pub(crate) enum RelayError {
    /// The shard failed. `resumable` tells whether an ERR packet may still follow.
    Shard {
        /// The shard's error.
        error: ShardError,
        /// The client's stream is at a packet boundary.
        resumable: bool,
    },
    /// The client disconnected, or its session was killed.
    Gone,
}

impl RelayError {
    /// A shard's failure while the client's stream is at a packet boundary.
    fn resumable(error: ShardError) -> Self {
        let resumable = true;
        Self::Shard { error, resumable }
    }
}

enum RelayStep {
    Done,
    Flush,
    File,
    KillQuery,
}

struct Relay<'a> {
    io: &'a mut ClientIo,
    conn: &'a mut ServerConn,
    info: &'a SessionInfo,
    framer: Framer,
    options: RelayOptions<'a>,
    end: RelayEnd,
    /// Offset of the shard's sequence ids from the client's.
    seq_shift: u8,
}

/// Sends what is queued on `conn` and relays the response to the sink, without a final flush. To cancel the
/// statement, sends KILL QUERY over a separate connection with the account of `conn`.
pub(crate) async fn relay(
    io: &mut ClientIo,
    conn: &mut ServerConn,
    info: &SessionInfo,
    options: RelayOptions<'_>,
    pool: &ShardPool,
) -> Result<RelayEnd, RelayError> {
    let mut framer = Framer::new(options.expect, conn.class.deprecate_eof);
    // Dropped packets consume no sequence id, so later parts are renumbered from their first row.
    let seq_shift = conn.response_seq().wrapping_sub(io.seq);
    if seq_shift != 0 && matches!(options.part, Part::Whole | Part::First | Part::File) {
        framer.renumber_from(io.seq);
    }
    if options.part != Part::Whole {
        framer.pause_at_rows();
    }
    let end = RelayEnd::default();
    let mut relay = Relay {
        io,
        conn,
        info,
        framer,
        options,
        end,
        seq_shift,
    };
    relay.conn.flush().await.map_err(RelayError::resumable)?;
    let is_client = relay.options.sink.is_client();
    if is_client {
        relay.pass_packets(pool).await?;
    } else {
        Box::pin(relay.push_rows(pool)).await?;
    }
    let end = relay.end;
    match (relay.options.writes, &end.ok) {
        (Writes::Nothing, _) | (Writes::AffectedRows, None) => {}
        (Writes::AffectedRows | Writes::AffectedOrReturnedRows, Some(ok))
            if ok.affected_rows == 0 || ok.has_only_matched() => {}
        (Writes::Transactions, _) => relay.conn.note_unknown_commits(),
        _ => relay.conn.note_changed_rows(),
    }
    if end.err.is_none()
        && relay.options.writes != Writes::Nothing
        && (!relay.conn.in_transaction || relay.options.writes == Writes::Transactions)
        && let Err(error) = relay.conn.confirm_commit().await
    {
        // The packet that reports success has not been flushed yet.
        if is_client && relay.options.part == Part::Whole {
            relay.io.rewind(end.before_last_packet);
        }
        return Err(RelayError::resumable(error));
    }
    Ok(end)
}

impl Relay<'_> {
    async fn pass_packets(&mut self, pool: &ShardPool) -> Result<(), RelayError> {
        loop {
            match poll_fn(|cx| self.poll(cx)).await? {
                RelayStep::Done => break,
                RelayStep::Flush => {
                    let since = Instant::now();
                    self.info.position.set_wait(SessionWait::Client);
                    self.flush_to_client(pool).await?;
                    self.info.position.set_wait(SessionWait::Proxy);
                    self.io.blocked += since.elapsed();
                }
                RelayStep::File => Box::pin(self.send_file(pool)).await?,
                RelayStep::KillQuery => self.kill_query(&pool.login).await?,
            }
        }
        self.conn.dirty = !self.conn.carry.is_empty();
        let end = &mut self.end;
        end.status = self.framer.status;
        end.warnings = self.framer.warnings;
        end.rows = self.framer.rows;
        end.has_columns = self.framer.has_columns;
        if end.err.is_none() {
            self.conn.note_status(self.options.expect, end.status);
            self.conn.note_changes(end.status, &end.session_state);
        } else {
            self.conn.note_possible_locks();
        }
        Ok(())
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<RelayStep, RelayError>> {
        loop {
            if self.framer.is_done() {
                return Poll::Ready(Ok(RelayStep::Done));
            }
            if self.framer.wants_file() {
                return Poll::Ready(Ok(RelayStep::File));
            }
            if self.io.queued() > OUT_BYTES_MAX {
                match self.io.poll_flush(cx) {
                    Poll::Ready(Ok(())) => {}
                    Poll::Ready(Err(_)) => return Poll::Ready(Err(RelayError::Gone)),
                    Poll::Pending => return Poll::Ready(Ok(RelayStep::Flush)),
                }
            }
            let Self {
                io,
                conn,
                framer,
                options,
                end,
                ..
            } = self;
            let read = conn.poll_read_with(cx, |buf| pass(io, framer, options, end, buf));
            let Poll::Ready(read) = read else {
                return self.idle(cx);
            };
            let error = match read {
                Ok(Ok(())) => continue,
                Ok(Err(PassError::Gone)) => return Poll::Ready(Err(RelayError::Gone)),
                Ok(Err(PassError::ColumnMismatch)) => {
                    return Poll::Ready(Err(self.column_mismatch()));
                }
                Ok(Err(PassError::Malformed(m))) => self.conn.broken(m),
                Err(error) => error,
            };
            return Poll::Ready(Err(self.failed(error)));
        }
    }

    /// Waits until the client has read the queued output, within the write timeout. Killing the session ends
    /// the wait; KILL QUERY cancels the statement but not the output in flight. A client that reads nothing
    /// while others wait for a connection is disconnected sooner.
    async fn flush_to_client(&mut self, pool: &ShardPool) -> Result<(), RelayError> {
        let mut remaining = self.io.queued();
        let mut since = Instant::now();
        loop {
            let flushing = poll_fn(|cx| {
                if self.must_kill_query(cx)? {
                    return Poll::Ready(Ok(RelayStep::KillQuery));
                }
                let flushed = self.io.poll_flush(cx).map_err(|_| RelayError::Gone);
                flushed.map_ok(|()| RelayStep::Flush)
            });
            match tokio::time::timeout(CLIENT_POLL, flushing).await {
                Ok(Ok(RelayStep::KillQuery)) => self.kill_query(&pool.login).await?,
                Ok(flushed) => return flushed.map(drop),
                Err(_) if self.io.queued() != remaining => {
                    remaining = self.io.queued();
                    since = Instant::now();
                }
                Err(_) => {
                    let idle = since.elapsed();
                    let has_waiters = pool.counts().waiting > 0;
                    if has_waiters && idle >= pool.limits().slow_client {
                        tracing::info!(
                            session = self.info.id,
                            "disconnecting a client that is not reading while others wait"
                        );
                        return Err(RelayError::Gone);
                    }
                    if idle >= self.io.write_timeout {
                        return Err(RelayError::Gone);
                    }
                }
            }
        }
    }

    /// Kills the statement on the shard. Waits for the KILL, so that it cannot hit a later statement of this
    /// session.
    async fn kill_query(&mut self, login: &shard::Login) -> Result<(), RelayError> {
        self.end.killed = true;
        let drained = self.conn.wait_for_prefixes().await;
        drained.map_err(|error| self.failed(error))?;
        let login = login.with_account(self.conn.class.account);
        let Err(error) = shard::kill_query(&login, self.conn.thread_id).await else {
            return Ok(());
        };
        tracing::debug!(%error, "KILL QUERY did not reach the shard");
        let shard = self.conn.shard.to_string();
        let error = AvailabilityError::KillNotDelivered { shard };
        Err(self.failed(error.into()))
    }

    fn column_mismatch(&mut self) -> RelayError {
        let shard = self.conn.shard.to_string();
        self.failed(AvailabilityError::SchemaMismatch { shard }.into())
    }

    fn failed(&mut self, error: ShardError) -> RelayError {
        // An ERR packet may follow the relayed packets and needs the next sequence id.
        let numbered = match self.options.part {
            Part::Whole | Part::First => self.end.bytes > 0,
            Part::Middle | Part::Last => self.framer.is_in_rows(),
            Part::File => false,
        };
        if numbered {
            self.io.seq = self.framer.next_seq();
        }
        RelayError::Shard {
            error,
            resumable: !self.framer.is_inside_packet(),
        }
    }

    /// While the shard sends nothing, flushes pending output.
    fn idle(&mut self, cx: &mut Context<'_>) -> Poll<Result<RelayStep, RelayError>> {
        if self.io.queued() > 0 && matches!(self.io.poll_flush(cx), Poll::Ready(Err(_))) {
            return Poll::Ready(Err(RelayError::Gone));
        }
        self.poll_interruption(cx)
    }

    /// Checks for a client disconnect, a KILL or a shard that is down.
    fn poll_interruption(&mut self, cx: &mut Context<'_>) -> Poll<Result<RelayStep, RelayError>> {
        if self.io.is_closed(cx) {
            return Poll::Ready(Err(RelayError::Gone));
        }
        if self.must_kill_query(cx)? {
            return Poll::Ready(Ok(RelayStep::KillQuery));
        }
        match self.conn.down() {
            Some(error) => Poll::Ready(Err(self.failed(error))),
            None => Poll::Pending,
        }
    }

    /// Returns true if KILL QUERY has not been passed on yet. Fails if the session was killed.
    fn must_kill_query(&self, cx: &mut Context<'_>) -> Result<bool, RelayError> {
        self.info.register(cx.waker());
        match self.info.kill_state() {
            Kill::Connection | Kill::Idle => Err(RelayError::Gone),
            Kill::Query => Ok(!self.end.killed),
            Kill::No => Ok(false),
        }
    }
}
