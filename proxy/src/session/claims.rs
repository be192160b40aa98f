//! Claims of a session on tables that move; `exec/moving.rs` gives them.

use super::branch::Branch;
use super::branches::Branches;
use catalog::JobId;
use std::task::Context;
use std::time::Duration;
use tokio::time::{Instant, Interval, MissedTickBehavior};

/// How often an idle session with claims checks that servers still have its transaction.
const IDLE_CHECK: Duration = Duration::from_secs(1);

impl Branches {
    pub(crate) fn has_claim(&self, job: JobId) -> bool {
        self.claims.iter().any(|(of, _)| *of == job)
    }

    /// When to call [`Self::end_claims_in_vain`]; `None` without claims.
    pub(crate) fn idle_checks(&self) -> Option<Box<Interval>> {
        self.claims.first()?;
        let mut checks = tokio::time::interval_at(Instant::now() + IDLE_CHECK, IDLE_CHECK);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Some(Box::new(checks))
    }

    /// Gives up the claims of an idle session whose transaction or table locks a server has ended (a timeout,
    /// KILL): a switch must not wait until its client comes back. Its next statement finds out what is lost.
    pub(crate) fn end_claims_in_vain(&mut self, checks: &mut Interval, cx: &mut Context<'_>) {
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

    /// Lets tables switch, unless a transaction or LOCK TABLES goes on. Never while a statement uses them.
    pub(crate) fn end_claims(&mut self) {
        if !self.claims.is_empty() && !self.is_begun() && self.locked().next().is_none() {
            self.claims.clear();
        }
    }
}
