//! Who has a pool's slots, who waits for one, and who is next.
//!
//! `leased + pipelines + idle <= max`; leases leave the slots that are kept for pipelines; an idle
//! connection gives its slot to whoever needs one, unless that one sits out a turn (`turns.rs`).

#![allow(
    clippy::vec_box,
    reason = "a connection is large, and stays in its place"
)]

use super::turns::{Turns, is_unused};
use super::{Lease, PoolCounts, PoolLimits, Purpose};
use crate::conn::ServerConn;
use crate::profile::Profile;
use std::collections::VecDeque;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// A connection that was given back within this time is taken to be wanted again.
const IN_USE: Duration = Duration::from_millis(100);
/// Waiters that are looked at for one connection; those behind them have not begun to sit out.
const LOOK_AHEAD: usize = 256;

/// Somebody who waits for a connection.
pub(super) struct Waiter {
    sender: oneshot::Sender<Lease>,
    profile: Profile,
    /// Its account had just lost a connection when it came.
    is_busy: bool,
    /// Since when it lets others go first.
    sits_out: Option<Instant>,
}

/// A waiter's turn: where the lease goes, what it is for, and the connection that it begins with.
type Served = (oneshot::Sender<Lease>, Purpose, Option<Box<ServerConn>>);

pub(super) struct Slots {
    max: usize,
    pipelines_reserved: usize,
    pipelines_max: usize,
    waiters_max: usize,
    leased: usize,
    pipelines: usize,
    idle: Vec<Box<ServerConn>>,
    for_pipelines: VecDeque<Waiter>,
    for_leases: VecDeque<Waiter>,
    turns: Turns,
}

impl Slots {
    pub(super) fn new(limits: &PoolLimits) -> Self {
        Self {
            max: limits.connections_max,
            pipelines_reserved: limits.pipelines_reserved,
            pipelines_max: limits.pipelines_max,
            waiters_max: limits.waiters_max,
            leased: 0,
            pipelines: 0,
            idle: Vec::new(),
            for_pipelines: VecDeque::new(),
            for_leases: VecDeque::new(),
            turns: Turns::new(limits.wait),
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

    /// A slot without waiting, and the connection that it begins with: `Some(None)` is a slot alone.
    pub(super) fn take_at_once(
        &mut self,
        purpose: Purpose,
        profile: &Profile,
    ) -> Option<Option<Box<ServerConn>>> {
        self.forget_gone();
        let front = self.queue(purpose).front();
        if front.is_some_and(|w| w.sits_out.is_none()) || !self.has_room_for(purpose) {
            return None;
        }
        let may_wait = purpose == Purpose::Exclusive && self.for_leases.len() < self.waiters_max;
        let at = self.choose(profile, |turns, now| {
            may_wait && turns.is_busy(profile.class, now) && !turns.end_turn(now, now)
        })?;
        Some(self.fill(purpose, at))
    }

    /// The idle connection that a slot begins with, if any. In a full pool it may be another account's; where
    /// all of those may be wanted again at once, `sits_out` is asked, and the answer may be `None`.
    fn choose(
        &mut self,
        profile: &Profile,
        sits_out: impl FnOnce(&mut Turns, Instant) -> bool,
    ) -> Option<Option<usize>> {
        let exact = self.idle.iter().rposition(|c| profile.is_of(c));
        let own = exact.or_else(|| self.idle.iter().rposition(|c| profile.can_have(c)));
        if own.is_some() || !self.is_full() {
            return Some(own);
        }
        let (now, since) = (Instant::now(), self.idle.iter().map(|c| c.idle_since));
        let at = gives_way(since, now)?;
        let (class, since) = (self.idle[at].class, self.idle[at].idle_since);
        if !is_unused(since, now) {
            if sits_out(&mut self.turns, now) {
                return None;
            }
            self.turns.note_lost(class, since, now);
        }
        Some(Some(at))
    }

    /// True if no connection can be opened before another is closed.
    pub(super) fn is_full(&self) -> bool {
        self.leased + self.pipelines + self.idle.len() >= self.max
    }

    /// Takes a slot that there is room for, with an idle connection.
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
    ) -> oneshot::Receiver<Lease> {
        let (sender, receiver) = oneshot::channel();
        let waiter = Waiter {
            sender,
            profile: profile.clone(),
            is_busy: self.turns.is_busy(profile.class, Instant::now()),
            sits_out: None,
        };
        self.queue(purpose).push_back(waiter);
        receiver
    }

    pub(super) fn give_back(&mut self, purpose: Purpose, conn: Option<Box<ServerConn>>) {
        match purpose {
            Purpose::Exclusive => {
                self.leased = self.leased.saturating_sub(1);
                self.turns.lease_ended();
            }
            Purpose::Pipeline => self.pipelines = self.pipelines.saturating_sub(1),
        }
        // The pool may have shrunk meanwhile.
        if let Some(mut conn) = conn.filter(|_| !self.is_full()) {
            conn.idle_since = Instant::now();
            self.idle.push(conn);
        }
    }

    /// A pipeline's connection is used by one session from now on.
    pub(super) fn pipeline_is_lease(&mut self) {
        self.pipelines = self.pipelines.saturating_sub(1);
        self.leased += 1;
    }

    /// Whose turn it is, if there is room: pipelines first.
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

    fn choose_for(&mut self, purpose: Purpose, w: &mut Waiter) -> Option<Option<usize>> {
        if w.sender.is_closed() {
            return None;
        }
        self.choose(&w.profile, |turns, now| {
            let is_busy = w.is_busy || w.sits_out.is_some() || turns.is_busy(w.profile.class, now);
            purpose == Purpose::Exclusive
                && is_busy
                && !turns.end_turn(*w.sits_out.get_or_insert(now), now)
        })
    }

    /// True while a lease may be waited for.
    pub(super) fn has_waiters(&self) -> bool {
        !self.for_leases.is_empty()
    }

    /// True if `max` leases are waited for already.
    pub(super) fn has_many_waiters(&mut self, max: usize) -> bool {
        self.for_leases.len() >= max && self.waiting() >= max
    }

    /// Takes out who waits, and connections that nobody uses.
    pub(super) fn give_up(&mut self) -> (Vec<Waiter>, Vec<Box<ServerConn>>) {
        let waiters = self
            .for_pipelines
            .drain(..)
            .chain(self.for_leases.drain(..));
        (waiters.collect(), std::mem::take(&mut self.idle))
    }

    /// Leases that are waited for.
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

/// Which of the connections that are idle since these times makes room: the one that was idle longest. Where
/// more accounts than connections take turns, that one is needed next, and the one given back last is not.
/// Those of busy accounts come last.
pub(super) fn gives_way(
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
