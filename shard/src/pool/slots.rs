//! Slot accounting and wait queues of a pool.
//!
//! Invariants: `leased + pipelines + idle <= max`; leases never take the slots reserved for pipelines; an
//! idle connection yields its slot to any waiter, unless that waiter is deferred (`fairness.rs`).

#![allow(
    clippy::vec_box,
    reason = "connections are large and should not be moved"
)]

use super::fairness::{Fairness, is_unused};
use super::{Lease, PoolCounts, PoolLimits, Purpose};
use crate::conn::ServerConn;
use crate::priority::Priority;
use crate::profile::Profile;
use std::collections::VecDeque;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// A connection returned within this time is expected to be needed again.
const IN_USE: Duration = Duration::from_millis(100);
/// Maximum waiters considered for one connection; those further back have not been deferred yet.
const LOOK_AHEAD: usize = 256;

/// A queued request for a connection.
pub(super) struct Waiter {
    sender: oneshot::Sender<Lease>,
    profile: Profile,
    /// Until when lock holders may be queued ahead of it.
    yields_until: Instant,
    /// True if its account had just lost a connection when it was queued.
    is_busy: bool,
    /// When it was first deferred in favour of others.
    deferred: Option<Instant>,
}

/// A granted request: the channel for the lease, its purpose, and its initial connection.
type Served = (oneshot::Sender<Lease>, Purpose, Option<Box<ServerConn>>);

pub(super) struct Slots {
    max: usize,
    pipelines_reserved: usize,
    pipelines_max: usize,
    waiters_max: usize,
    /// How long a waiter lets lock holders pass, so that they cannot starve it.
    yield_max: Duration,
    leased: usize,
    pipelines: usize,
    idle: Vec<Box<ServerConn>>,
    for_pipelines: VecDeque<Waiter>,
    for_leases: VecDeque<Waiter>,
    fairness: Fairness,
}

impl Slots {
    pub(super) fn new(limits: &PoolLimits) -> Self {
        Self {
            max: limits.connections_max,
            pipelines_reserved: limits.pipelines_reserved,
            pipelines_max: limits.pipelines_max,
            waiters_max: limits.waiters_max,
            yield_max: limits.wait / 4,
            leased: 0,
            pipelines: 0,
            idle: Vec::new(),
            for_pipelines: VecDeque::new(),
            for_leases: VecDeque::new(),
            fairness: Fairness::new(limits.wait),
        }
    }

    /// Takes on new limits. Surplus connections are closed when they are idle.
    pub(super) fn resize(&mut self, limits: &PoolLimits) {
        self.max = limits.connections_max;
        self.pipelines_reserved = limits.pipelines_reserved;
        self.pipelines_max = limits.pipelines_max;
        self.idle
            .truncate(self.max.saturating_sub(self.leased + self.pipelines));
    }

    pub(super) fn evict_prepared(&mut self) {
        let mut cx = Context::from_waker(Waker::noop());
        self.idle.retain_mut(|conn| conn.follow_eviction(&mut cx));
    }

    pub(super) fn has_room_for(&self, purpose: Purpose) -> bool {
        match purpose {
            Purpose::Exclusive => {
                self.leased + self.pipelines.max(self.pipelines_reserved) < self.max
            }
            Purpose::Pipeline => {
                self.pipelines < self.pipelines_max && self.leased + self.pipelines < self.max
            }
        }
    }

    fn queue(&mut self, purpose: Purpose) -> &mut VecDeque<Waiter> {
        match purpose {
            Purpose::Exclusive => &mut self.for_leases,
            Purpose::Pipeline => &mut self.for_pipelines,
        }
    }

    fn forget_gone(&mut self) {
        for purpose in [Purpose::Pipeline, Purpose::Exclusive] {
            let queue = self.queue(purpose);
            while queue.front().is_some_and(|w| w.sender.is_closed()) {
                queue.pop_front();
            }
        }
    }

    /// Takes a slot without waiting and returns its idle connection. `Some(None)` is a slot without one.
    pub(super) fn take_at_once(
        &mut self,
        purpose: Purpose,
        profile: &Profile,
    ) -> Option<Option<Box<ServerConn>>> {
        self.forget_gone();
        let front = self.queue(purpose).front();
        if front.is_some_and(|w| w.deferred.is_none()) || !self.has_room_for(purpose) {
            return None;
        }
        let may_wait = purpose == Purpose::Exclusive && self.for_leases.len() < self.waiters_max;
        let at = self.choose(profile, |fairness, now| {
            may_wait && fairness.is_busy(profile.class, now) && !fairness.end_deferral(now, now)
        })?;
        Some(self.fill(purpose, at))
    }

    /// Chooses the idle connection for a slot, if any. In a full pool it may belong to another account. If
    /// all of those are about to be reused, `deferred` decides whether to defer the request and return
    /// `None`.
    fn choose(
        &mut self,
        profile: &Profile,
        deferred: impl FnOnce(&mut Fairness, Instant) -> bool,
    ) -> Option<Option<usize>> {
        let exact = self.idle.iter().rposition(|c| profile.is_of(c));
        let own = exact.or_else(|| self.idle.iter().rposition(|c| profile.can_have(c)));
        if own.is_some() || !self.is_full() {
            return Some(own);
        }
        let now = Instant::now();
        let since = self.idle.iter().map(|c| c.idle_since);
        let at = eviction_victim(since, now)?;
        let class = self.idle[at].class;
        let since = self.idle[at].idle_since;
        if !is_unused(since, now) {
            if deferred(&mut self.fairness, now) {
                return None;
            }
            self.fairness.note_lost(class, since, now);
        }
        Some(Some(at))
    }

    /// Returns true if a connection must be closed before another can be opened.
    pub(super) fn is_full(&self) -> bool {
        self.leased + self.pipelines + self.idle.len() >= self.max
    }

    /// Occupies a free slot and takes the idle connection at index `at`.
    fn fill(&mut self, purpose: Purpose, at: Option<usize>) -> Option<Box<ServerConn>> {
        let conn = at.map(|at| self.idle.swap_remove(at));
        match purpose {
            Purpose::Exclusive => self.leased += 1,
            Purpose::Pipeline => self.pipelines += 1,
        }
        conn
    }

    pub(super) fn enqueue(
        &mut self,
        purpose: Purpose,
        profile: &Profile,
        priority: Priority,
        now: Instant,
    ) -> oneshot::Receiver<Lease> {
        let (sender, receiver) = oneshot::channel();
        let waiter = Waiter {
            sender,
            profile: profile.clone(),
            is_busy: self.fairness.is_busy(profile.class, now),
            yields_until: match priority {
                Priority::Normal => now + self.yield_max,
                Priority::LockHolder => now,
            },
            deferred: None,
        };
        let queue = self.queue(purpose);
        let passed = match priority {
            Priority::Normal => 0,
            Priority::LockHolder => queue
                .iter()
                .rev()
                .take_while(|w| w.yields_until > now)
                .count(),
        };
        queue.insert(queue.len() - passed, waiter);
        receiver
    }

    pub(super) fn give_back(&mut self, purpose: Purpose, conn: Option<Box<ServerConn>>) {
        match purpose {
            Purpose::Exclusive => {
                self.leased = self.leased.saturating_sub(1);
                self.fairness.lease_ended();
            }
            Purpose::Pipeline => self.pipelines = self.pipelines.saturating_sub(1),
        }
        // The pool may have shrunk meanwhile.
        if let Some(mut conn) = conn.filter(|_| !self.is_full()) {
            conn.idle_since = Instant::now();
            self.idle.push(conn);
        }
    }

    /// Recounts a pipeline's connection as a lease.
    pub(super) fn convert_to_lease(&mut self) {
        self.pipelines = self.pipelines.saturating_sub(1);
        self.leased += 1;
    }

    /// Grants a free slot to the next eligible waiter, pipelines first.
    pub(super) fn next_served(&mut self) -> Option<Served> {
        self.forget_gone();
        for purpose in [Purpose::Pipeline, Purpose::Exclusive] {
            if !self.has_room_for(purpose) {
                continue;
            }
            let mut queue = std::mem::take(self.queue(purpose));
            let mut waiters = queue.iter_mut().take(LOOK_AHEAD).enumerate();
            let next = waiters.find_map(|(n, w)| Some((n, self.choose_for(purpose, w)?)));
            let next = next.and_then(|(n, at)| Some((queue.remove(n)?, at)));
            *self.queue(purpose) = queue;
            if let Some((waiter, at)) = next {
                return Some((waiter.sender, purpose, self.fill(purpose, at)));
            }
        }
        None
    }

    fn choose_for(&mut self, purpose: Purpose, waiter: &mut Waiter) -> Option<Option<usize>> {
        if waiter.sender.is_closed() {
            return None;
        }
        self.choose(&waiter.profile, |fairness, now| {
            let is_busy = waiter.is_busy
                || waiter.deferred.is_some()
                || fairness.is_busy(waiter.profile.class, now);
            purpose == Purpose::Exclusive
                && is_busy
                && !fairness.end_deferral(*waiter.deferred.get_or_insert(now), now)
        })
    }

    /// Returns true if the lease queue is not empty; it may include cancelled waiters.
    pub(super) fn has_waiters(&self) -> bool {
        !self.for_leases.is_empty()
    }

    /// Returns true if at least `max` requests are waiting for a lease.
    pub(super) fn has_many_waiters(&mut self, max: usize) -> bool {
        self.for_leases.len() >= max && self.waiting() >= max
    }

    /// Removes and returns all waiters and idle connections.
    pub(super) fn abort_waits(&mut self) -> (Vec<Waiter>, Vec<Box<ServerConn>>) {
        let waiters = self
            .for_pipelines
            .drain(..)
            .chain(self.for_leases.drain(..));
        (waiters.collect(), std::mem::take(&mut self.idle))
    }

    /// Returns the number of requests waiting for a lease.
    pub(super) fn waiting(&mut self) -> usize {
        self.for_leases.retain(|w| !w.sender.is_closed());
        self.for_leases.len()
    }

    pub(super) fn close_idle(&mut self, max: Duration) {
        self.idle.retain(|c| c.idle_since.elapsed() < max);
    }

    pub(super) fn counts(&mut self) -> PoolCounts {
        PoolCounts {
            leased: self.leased,
            pipelines: self.pipelines,
            idle: self.idle.len(),
            waiting: self.waiting(),
        }
    }
}

/// Chooses the idle connection to evict: normally the one idle longest. If all were used recently, more
/// accounts than connections are rotating and the oldest is needed next, so the newest is chosen. Connections
/// of busy accounts are evicted last.
pub(super) fn eviction_victim(
    idle_since: impl Iterator<Item = Instant> + Clone,
    now: Instant,
) -> Option<usize> {
    let all = idle_since.enumerate();
    let oldest = all.clone().min_by_key(|(_, since)| *since);
    let unused = oldest.filter(|(_, since)| now.duration_since(*since) > IN_USE);
    let (at, _) =
        unused.or_else(|| all.max_by_key(|(_, since)| (is_unused(*since, now), *since)))?;
    Some(at)
}
