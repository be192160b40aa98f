//! A session's claims on tables that are being resharded. `exec/dispatch/cutover_buffer.rs` grants them.

use super::branch::Branch;
use super::branches::Branches;
use catalog::JobId;
use std::task::Context;
use std::time::Duration;
use tokio::time::{Instant, Interval, MissedTickBehavior};

/// How often an idle session with claims checks that its transaction is still alive on the servers.
const IDLE_CHECK: Duration = Duration::from_secs(1);

impl Branches {
    pub(crate) fn has_claim(&self, job: JobId) -> bool {
        self.claims.iter().any(|(of, _)| *of == job)
    }

    /// Returns the timer for [`Self::release_stale_claims`], or `None` if there are no claims.
    pub(crate) fn idle_checks(&self) -> Option<Box<Interval>> {
        self.claims.first()?;
        let mut checks = tokio::time::interval_at(Instant::now() + IDLE_CHECK, IDLE_CHECK);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Some(Box::new(checks))
    }

    /// Releases the claims of an idle session whose transaction or table locks a server has ended (timeout,
    /// KILL), so that a cutover need not wait for the client. The session's next statement detects the loss.
    pub(crate) fn release_stale_claims(&mut self, checks: &mut Interval, cx: &mut Context<'_>) {
        let mut is_due = false;
        while checks.poll_tick(cx).is_ready() {
            is_due = true;
        }
        let is_lost = |b: &mut Branch| {
            (b.open || b.pins.locked_tables) && b.conn().is_ok_and(|conn| conn.is_stale())
        };
        if is_due && self.iter_mut().any(is_lost) {
            self.claims.clear();
        }
    }

    /// Releases the claims unless a transaction or LOCK TABLES is active. Must not be called while a
    /// statement uses the tables.
    pub(crate) fn end_claims(&mut self) {
        if !self.claims.is_empty() && !self.is_begun() && self.locked().next().is_none() {
            self.claims.clear();
        }
    }
}
