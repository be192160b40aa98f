//! Failover buffering: statements wait while a shard's primary is being replaced, and a switchover waits for
//! the sessions that are already using it.

use super::Worker;
use crate::epoch_tracker::EpochGuard;
use crate::registry::{Kill, SessionInfo};
use catalog::ShardId;
use catalog::replication::PrimaryChangePhase;
use errors::AvailabilityError;
use shard::{ShardError, ShardPool};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Interval at which a buffered statement checks the shard again.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Pause after a failed attempt to connect.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// How far a session has got, which decides the switchover phase from which it waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    /// It holds no locks.
    Starting,
    /// Its transaction is open on another shard, where it may block one that the switchover waits for.
    OpenElsewhere,
    /// The switchover is waiting for it.
    Admitted,
}

impl Worker {
    /// Returns false if no shard can have a failover, so that nothing is ever buffered.
    pub(crate) fn may_fail_over(&self) -> bool {
        self.failover.has_managed_shards.get()
    }

    /// Returns true if a statement must not use the shard's primary now.
    pub(crate) fn is_buffering(&self, shard: ShardId, progress: Progress) -> bool {
        if !self.may_fail_over() || !self.failover.names.borrow().contains_key(&shard) {
            return false;
        }
        let from = match progress {
            Progress::Starting => PrimaryChangePhase::Draining,
            Progress::OpenElsewhere => PrimaryChangePhase::Blocking,
            Progress::Admitted => PrimaryChangePhase::Fencing,
        };
        let change = self
            .catalog
            .borrow()
            .shards
            .get(&shard)
            .and_then(|s| s.replication.change);
        let is_usable =
            |pool: Rc<ShardPool>| !pool.login.term.has_ended() && !pool.login.term.is_in_doubt();
        change.is_some_and(|change| change.phase >= from) || !self.pool(shard).is_ok_and(is_usable)
    }

    /// Returns how long a transaction waits so that the candidate of a switchover can catch up.
    pub(crate) fn throttle_delay(&self, shard: ShardId) -> Option<Duration> {
        self.catalog
            .borrow()
            .shards
            .get(&shard)?
            .replication
            .change?;
        let report = self.shared.topology.report(shard)?;
        report.throttle.delay(meta_client::clock::now_ms())
    }

    /// Registers that a session uses a shard's primary, or all primaries, until the guard is dropped.
    pub(crate) fn use_primary(
        &self,
        shard: Option<ShardId>,
        session: &SessionInfo,
    ) -> Option<EpochGuard> {
        if !self.may_fail_over() {
            return None;
        }
        let name = match shard {
            Some(shard) => self.failover.names.borrow().get(&shard)?.clone(),
            None => self.failover.all_names.borrow().clone(),
        };
        Some(
            self.in_use
                .begin(self.epoch(), session.id, session.since_ms(), &name),
        )
    }

    /// Waits until the session may use the shard's primary. Fails when the outage exceeds
    /// `failover_buffer_ms`, or on KILL.
    pub(crate) async fn wait_for_primary(
        &self,
        shard: ShardId,
        progress: Progress,
        session: Option<&SessionInfo>,
    ) -> Result<(), ShardError> {
        while self.is_buffering(shard, progress) {
            if !self.may_go_on_waiting(shard, session) {
                let shard = self.catalog().shard_name(shard).to_string();
                return Err(AvailabilityError::NoPrimary { shard }.into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the pool of a shard's primary for a brief internal query, after any failover in progress.
    pub(crate) async fn ready_pool(&self, shard: ShardId) -> Result<Rc<ShardPool>, ShardError> {
        if self.may_fail_over() {
            Box::pin(self.wait_for_primary(shard, Progress::Admitted, None)).await?;
        }
        self.pool(shard)
    }

    /// Records the result of connecting to a primary. Returns true, after a pause, if the statement should
    /// try again because a failover may follow.
    pub(crate) async fn retries_after(
        &self,
        shard: ShardId,
        error: Option<&ShardError>,
        session: &SessionInfo,
    ) -> bool {
        use AvailabilityError::{ConnectionLost, Down, ResponseTimeout, Unreachable, WentDown};
        let Some(error) = error else {
            self.failover.outages.borrow_mut().remove(&shard);
            return false;
        };
        let is_outage = matches!(
            error,
            ShardError::Unusable(
                Unreachable { .. }
                    | Down { .. }
                    | WentDown { .. }
                    | ConnectionLost { .. }
                    | ResponseTimeout { .. }
            )
        );
        let is_managed = self.failover.names.borrow().contains_key(&shard);
        let retries = is_outage && is_managed && self.may_go_on_waiting(shard, Some(session));
        if retries {
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
        retries
    }

    /// The limit counts from the start of the outage, so that a long one fails statements at once.
    fn may_go_on_waiting(&self, shard: ShardId, session: Option<&SessionInfo>) -> bool {
        let limit =
            Duration::from_millis(self.catalog.borrow().integer_setting("failover_buffer_ms"));
        let mut outages = self.failover.outages.borrow_mut();
        let now = Instant::now();
        let (first, last) = outages.entry(shard).or_insert((now, now));
        if now - *last > limit {
            *first = now;
        }
        *last = now;
        now - *first < limit && session.is_none_or(|s| matches!(s.kill_state(), Kill::No))
    }
}
