//! Bounded waits for a server. Every wait fails when the instance is marked down, and waits for internal
//! statements also have a timeout.

use super::ServerConn;
use crate::error::ShardError;
use crate::health::InstanceHealth;
use crate::primary_term::{PrimaryTerm, REPLACED};
use crate::timeouts::Limit;
use errors::AvailabilityError;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

/// Interval at which a wait polls the health of its instance.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Why a wait was aborted.
pub(super) enum WaitAborted {
    /// The instance is marked down; holds the health check error.
    Down(String),
    /// The timeout expired.
    TimedOut(Limit),
}

impl WaitAborted {
    pub(super) fn replaced() -> Self {
        Self::Down(REPLACED.to_string())
    }
}

/// The signals that abort a wait: instance health and primary term.
pub(super) struct Liveness {
    health: Option<Arc<InstanceHealth>>,
    term: PrimaryTerm,
}

/// Awaits `work` until `limit` expires, the term ends or the instance is marked down.
pub(super) async fn wait_while_live<T>(
    Liveness { health, term }: Liveness,
    limit: Option<Limit>,
    work: impl Future<Output = T>,
) -> Result<T, WaitAborted> {
    let mut work = pin!(work);
    // Most waits finish within one poll interval, so the timeout needs no separate timer.
    let began = Instant::now();
    loop {
        let left = limit.map_or(POLL_INTERVAL, |l| {
            l.time.saturating_sub(began.elapsed()).min(POLL_INTERVAL)
        });
        if let Ok(done) = tokio::time::timeout(left, work.as_mut()).await {
            return Ok(done);
        }
        if let Some(limit) = limit.filter(|l| began.elapsed() >= l.time) {
            return Err(WaitAborted::TimedOut(limit));
        }
        if term.has_ended() {
            return Err(WaitAborted::replaced());
        }
        if let Some(health) = health.as_ref().filter(|h| h.is_down()) {
            return Err(WaitAborted::Down(health.detail().error));
        }
    }
}

impl ServerConn {
    pub(super) fn liveness(&self) -> Liveness {
        Liveness {
            health: self.health.clone(),
            term: self.term.clone(),
        }
    }

    /// Attaches the instance's health, so that waits fail when it is marked down.
    pub fn watch(&mut self, health: Arc<InstanceHealth>) {
        self.health = Some(health);
    }

    /// Returns an error and marks the connection dirty if the instance is marked down.
    pub fn down(&mut self) -> Option<ShardError> {
        let health = self.health.as_ref().filter(|h| h.is_down())?;
        let why = health.detail().error;
        Some(self.aborted(WaitAborted::Down(why)))
    }

    /// Marks the connection dirty and returns the error for an aborted wait.
    pub(super) fn aborted(&mut self, why: WaitAborted) -> ShardError {
        self.dirty = true;
        let shard = self.shard.to_string();
        ShardError::from(match why {
            WaitAborted::Down(why) => AvailabilityError::WentDown { shard, why },
            WaitAborted::TimedOut(limit) => AvailabilityError::ResponseTimeout {
                shard,
                waited_ms: limit.time.as_millis() as u64,
                setting: limit.setting,
            },
        })
    }

    /// Sends the queued bytes; fails if the instance is marked down while waiting.
    pub async fn flush(&mut self) -> Result<(), ShardError> {
        self.poll_while_live(|cx, conn| conn.poll_flush(cx)).await
    }

    /// Drives `poll` to completion; fails if the instance is marked down while waiting.
    pub(crate) async fn poll_while_live<T>(
        &mut self,
        mut poll: impl FnMut(&mut Context<'_>, &mut ServerConn) -> Poll<Result<T, ShardError>>,
    ) -> Result<T, ShardError> {
        // Fast path: the result is usually ready, and no timer is needed.
        if let Poll::Ready(done) = poll_fn(|cx| Poll::Ready(poll(cx, self))).await {
            return done;
        }
        let liveness = self.liveness();
        let done = wait_while_live(liveness, None, poll_fn(|cx| poll(cx, self))).await;
        done.unwrap_or_else(|why| Err(self.aborted(why)))
    }
}
