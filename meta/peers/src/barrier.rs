//! The epoch barrier: waits until no proxy uses a catalog older than a given epoch for some tables.
//!
//! This is sufficient because the proxy list is read after the change that created the epoch. A proxy that
//! registers later receives an epoch at least as new and plans with it before serving
//! (`meta::Service::register`). A proxy that is fenced during the wait is no longer waited for, because its
//! shard accounts are shut down. A worker that has reached the epoch starts no statement with an older one.

use crate::call::epochs::{EpochLag, EpochRequest, SessionRef, StaleStatement};
use crate::error::{CallRefused, PeerError};
use crate::peers::{PeerOutcome, PeerReplies, Peers};
use catalog::TableName;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum wait of one call, so that a frozen proxy is detected.
const SLICE: Duration = Duration::from_millis(500);
/// Delay before retrying a proxy that did not reply.
const PAUSE: Duration = Duration::from_millis(50);

/// The condition that a barrier waits for.
#[derive(Debug, Clone)]
pub struct BarrierTarget {
    /// Every worker of every proxy must plan with at least this epoch.
    pub epoch: u64,
    /// No statement planned with an older epoch may still use these tables. A name without a table means the
    /// whole database.
    pub tables: Vec<TableName>,
    /// CONNECTION_ID() of a local session to ignore.
    pub except: Option<u32>,
}

/// Timeouts of a barrier.
#[derive(Debug, Clone, Copy)]
pub struct BarrierTimeouts {
    /// Timeout for running statements (lock_wait_timeout).
    pub statements: Duration,
    /// Minimum timeout for proxies that do not reply or whose workers lag (peers.catalog_sync_timeout_ms).
    pub unresponsive: Duration,
}

/// Why a barrier timed out.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BarrierError {
    /// A statement is still running, or its cursor is open.
    #[error(
        "session {} of proxy {proxy} has been using it for {} s", statement.session, statement.for_ms / 1_000
    )]
    InUse {
        /// Proxy name.
        proxy: String,
        /// The blocking statement.
        statement: StaleStatement,
    },
    /// A worker has not loaded the new catalog.
    #[error("worker {worker} of proxy {proxy} is lagging: it still uses catalog epoch {epoch}")]
    LaggingWorker {
        /// Proxy name.
        proxy: String,
        /// Worker index.
        worker: usize,
        /// The worker's epoch.
        epoch: u64,
    },
    /// A proxy did not reply.
    #[error("proxy {proxy} {why}")]
    NoReply {
        /// Proxy name.
        proxy: String,
        /// Why the call failed.
        why: PeerError,
    },
    /// The proxy list is unavailable.
    #[error("{0}")]
    NoProxyList(String),
}

impl Peers {
    /// Barrier timeouts: `statements` for running statements, and the configured one for proxies.
    pub fn timeouts(&self, statements: Duration) -> BarrierTimeouts {
        BarrierTimeouts {
            statements,
            unresponsive: self.config().catalog_sync_timeout(),
        }
    }

    /// Waits until every proxy has reached the target. On timeout, the error names the blocker.
    pub async fn wait_for_epoch(
        &self,
        target: &BarrierTarget,
        timeouts: BarrierTimeouts,
    ) -> Result<(), BarrierError> {
        let incarnation = self.me().registered().incarnation;
        let except = target.except.map(|id| SessionRef { incarnation, id });
        let mut barrier = Barrier::new(target.epoch, timeouts, Instant::now());
        loop {
            let wait = barrier.slice(Instant::now());
            let replies = self.call_all(EpochRequest {
                epoch: target.epoch,
                tables: target.tables.clone(),
                except,
                wait_ms: wait.as_millis() as u64,
            });
            let replies = replies.await;
            let is_dead = |reply: &PeerOutcome<EpochLag>| {
                reply.result.as_ref().is_err_and(PeerError::is_dead)
            };
            // More time helps only proxies that are slow.
            if !replies.per_proxy.iter().any(is_dead) {
                barrier.timeouts.unresponsive = self.retry_time(timeouts.unresponsive);
            }
            match barrier.round(replies, Instant::now()) {
                Round::Reached => return Ok(()),
                Round::Failed(why) => return Err(why),
                Round::Again { pause: false } => {}
                Round::Again { pause: true } => tokio::time::sleep(PAUSE).await,
            }
        }
    }
}

/// Outcome of one round of replies.
#[derive(Debug, PartialEq, Eq)]
enum Round {
    Reached,
    Again { pause: bool },
    Failed(BarrierError),
}

/// The barrier as a pure state machine over replies and time.
struct Barrier {
    epoch: u64,
    timeouts: BarrierTimeouts,
    started: Instant,
    /// Proxies that have reached the epoch; they never fall back.
    reached: BTreeSet<u64>,
    /// Since when each proxy has been unresponsive or has had lagging workers. Key 0 is the proxy list
    /// itself.
    stalled_since: BTreeMap<u64, Instant>,
}

impl Barrier {
    fn new(epoch: u64, timeouts: BarrierTimeouts, now: Instant) -> Self {
        Self {
            epoch,
            timeouts,
            started: now,
            reached: BTreeSet::new(),
            stalled_since: BTreeMap::new(),
        }
    }

    /// Maximum wait for the next round of calls.
    fn slice(&self, now: Instant) -> Duration {
        let spent = now.saturating_duration_since(self.started);
        self.timeouts.statements.saturating_sub(spent).min(SLICE)
    }

    fn round(&mut self, replies: PeerReplies<EpochLag>, now: Instant) -> Round {
        let mut failed = None;
        let mut pause = false;
        let mut waiting = false;
        if let Some(why) = replies.stale {
            waiting = true;
            pause = true;
            if self.has_timed_out(0, now) {
                failed = Some(BarrierError::NoProxyList(why));
            }
        } else {
            self.stalled_since.remove(&0);
        }
        for reply in replies.per_proxy {
            let incarnation = reply.proxy.incarnation;
            if self.reached.contains(&incarnation) {
                continue;
            }
            let Some(why) = self.blocker(reply, now, &mut pause) else {
                self.reached.insert(incarnation);
                continue;
            };
            waiting = true;
            let timed_out = match &why {
                BarrierError::InUse { .. } => now >= self.started + self.timeouts.statements,
                _ => self.has_timed_out(incarnation, now),
            };
            if timed_out {
                failed.get_or_insert(why);
            }
        }
        match (failed, waiting) {
            (Some(why), _) => Round::Failed(why),
            (None, true) => Round::Again { pause },
            (None, false) => Round::Reached,
        }
    }

    /// Why this proxy must still be waited for; `None` if it has reached the epoch.
    fn blocker(
        &mut self,
        reply: PeerOutcome<EpochLag>,
        now: Instant,
        pause: &mut bool,
    ) -> Option<BarrierError> {
        let incarnation = reply.proxy.incarnation;
        let proxy = reply.proxy.name;
        match reply.result {
            Ok(lag) => {
                if let Some(w) = lag.workers.first() {
                    *pause = true;
                    let worker = w.worker;
                    let epoch = w.epoch;
                    return Some(BarrierError::LaggingWorker {
                        proxy,
                        worker,
                        epoch,
                    });
                }
                self.stalled_since.remove(&incarnation);
                let statement = lag.statements.first().copied()?;
                Some(BarrierError::InUse { proxy, statement })
            }
            // A version without this call reports only the epoch of its workers.
            Err(PeerError::NoPort(_) | PeerError::Refused(CallRefused::UnknownCall { .. }))
                if reply.proxy.epoch.is_some_and(|e| e >= self.epoch) =>
            {
                None
            }
            Err(why) => {
                *pause = true;
                self.stalled_since.entry(incarnation).or_insert(now);
                Some(BarrierError::NoReply { proxy, why })
            }
        }
    }

    /// True once the proxy has been stalled for longer than the timeout.
    fn has_timed_out(&mut self, incarnation: u64, now: Instant) -> bool {
        let since = *self.stalled_since.entry(incarnation).or_insert(now);
        now.saturating_duration_since(since) >= self.timeouts.unresponsive
    }
}

#[cfg(test)]
mod tests;
