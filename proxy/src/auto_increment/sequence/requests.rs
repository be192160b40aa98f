//! A sequence's calls to the metadata service and to the holder. At most one of each is in flight, so that
//! concurrent statements share them.

use super::{IdAction, Role, Sequence, is_before};
use crate::auto_increment::lease::{LEASE, Surroundings};
use catalog::sequence::{SequenceClaim, SequenceGrant};
use peers::call::ids::{BorrowIds, BorrowedIds, IdRefusal};
use std::time::{Duration, Instant};

/// Minimum block size. A holder's block serves all proxies.
const BLOCK_MIN: u64 = 100;
const HOLDER_BLOCK_MIN: u64 = 1_000;
/// Maximum block size, unless explicit ids use up the blocks.
const BLOCK_MAX: u64 = 100_000;
/// A block that is used up within this time is followed by a larger one.
const BLOCK_TIME: Duration = Duration::from_secs(5);
/// A block, which a crash loses, has at most this fraction of the column's remaining values.
const BLOCK_SHARE: u64 = 256;
/// The same limit for a reserved block, which normally stays unused.
const RESERVE_SHARE: u64 = 4_096;
/// A proxy reserves one id for this many that it has generated.
const RESERVE_RATIO: u64 = 16;
/// Delay after a failed claim, and after a failed call to the holder.
const CLAIM_PAUSE: Duration = Duration::from_millis(250);
const BORROW_PAUSE: Duration = Duration::from_millis(50);

impl Sequence {
    /// Returns the number of ids below which a holder leases its next block, so that no statement waits.
    pub(super) fn low_water(&self) -> u64 {
        let last = self.own.last_block.filter(|_| self.spec.ordered);
        last.map_or(0, |(size, _)| size / 2)
    }

    /// Returns the number of ids that the queue needs, and the smallest acceptable one.
    fn demand(&self) -> (u64, u64) {
        let requests = self.queue.iter().map(|q| q.request);
        requests.fold((0, self.floor), |(count, at_least), r| {
            (count.saturating_add(r.count), at_least.max(r.at_least))
        })
    }

    fn is_busy(&self, now: Instant) -> bool {
        !self.queue.is_empty() || is_before(now, self.own.degraded_until)
    }

    fn wanted_block(&self, count: u64, remaining: u64, now: Instant) -> u64 {
        let needed = count.max(u64::from(!self.queue.is_empty()));
        if self.own.block.last_len() >= needed.max(self.low_water()) {
            return 0;
        }
        let min = if self.spec.ordered {
            HOLDER_BLOCK_MIN
        } else {
            BLOCK_MIN
        };
        // Sparse explicit ids, as in a restore, must not need a block each.
        let max = if self.is_explicit {
            u64::MAX
        } else {
            BLOCK_MAX
        };
        let size = match self.own.last_block {
            Some((size, at)) if now < at + BLOCK_TIME => size.saturating_mul(4),
            Some((size, _)) => size / 2,
            None => min,
        };
        let size = size.clamp(min, max).min(remaining / BLOCK_SHARE);
        size.max(needed).max(1)
    }

    fn wanted_reserve(&self, count: u64, remaining: u64, now: Instant) -> u64 {
        let size = (self.generated / RESERVE_RATIO).clamp(BLOCK_MIN, BLOCK_MAX);
        let size = size.min(remaining / RESERVE_SHARE);
        if is_before(now, self.own.degraded_until) && self.own.reserve.last_len() < count {
            size.max(count)
        } else if count > 0 && self.own.reserve.total() < size.div_ceil(2) {
            size
        } else {
            0
        }
    }

    pub(super) fn next_claim(&mut self, cx: &mut Surroundings<'_>) -> Option<IdAction> {
        let own = &self.own;
        let now = cx.now;
        let is_unregistered = cx.heartbeats.is_some_and(|h| h.incarnation == 0);
        let is_paused = is_before(now, own.claim_at) || is_unregistered || self.is_closed;
        if own.claiming.is_some() || is_paused {
            return None;
        }
        let (count, at_least) = self.demand();
        let remaining = self.spec.max.saturating_sub(own.leased.next.max(at_least));
        let block = self.wanted_block(count, remaining, now);
        let reserve = self.wanted_reserve(count, remaining, now);
        let (is_due, unreachable) = match own.role {
            Role::Unknown => (self.is_busy(now), None),
            Role::Holder { .. } => (block > 0, None),
            Role::Borrower(holder) if is_before(now, own.suspect_until) => (true, Some(holder)),
            Role::Borrower(_) => (reserve > 0, None),
        };
        let must_renew = self.is_busy(now) && !is_before(now, own.valid_until);
        if !is_due && !must_renew && !own.must_claim {
            return None;
        }
        let claim = SequenceClaim {
            table: self.table,
            incarnation: own.incarnation,
            ordered: self.spec.ordered,
            at_least,
            block,
            reserve,
            unreachable,
            settled: cx.settled(),
        };
        self.own.claiming = Some((now, claim));
        self.own.must_claim = false;
        Some(IdAction::Claim(now, claim))
    }

    /// Handles the result of the claim that was sent at `sent`.
    pub(in crate::auto_increment) fn claimed(
        &mut self,
        sent: Instant,
        result: Result<SequenceGrant, String>,
        cx: &mut Surroundings<'_>,
    ) -> Vec<IdAction> {
        self.follow_heartbeats(cx);
        match (self.own.claiming.take_if(|(at, _)| *at == sent), result) {
            (None, _) => {}
            (Some((_, claim)), Ok(grant)) => {
                self.own.valid_until = Some(sent + LEASE);
                self.install(&claim, grant, cx);
            }
            (Some(_), Err(why)) => {
                self.last_error = Some(why);
                self.own.claim_at = Some(cx.now + CLAIM_PAUSE);
                // An embedded node has no election to wait for.
                let is_final = cx.heartbeats.is_none();
                self.queue.iter_mut().for_each(|q| q.is_overdue |= is_final);
            }
        }
        self.advance(cx)
    }

    fn install(&mut self, claim: &SequenceClaim, grant: SequenceGrant, cx: &mut Surroundings<'_>) {
        let from = cx.takeover_at(&grant);
        let term = grant.term;
        self.raise_floor(grant.floor);
        let own = &mut self.own;
        let role = match (grant.holder, own.role) {
            (Some(holder), _) if holder != own.incarnation => Role::Borrower(holder),
            (None, Role::Holder { .. }) => own.role,
            (None, _) => Role::Holder { term, from: cx.now },
            (Some(_), Role::Holder { term: held, .. }) if held == term => own.role,
            (Some(_), _) => Role::Holder { term, from },
        };
        if role != own.role {
            // Another holder may have generated greater ids.
            own.reserve.append(&mut own.block);
            own.role = role;
            own.last_block = None;
            own.borrowing = None;
            own.suspect_until = None;
        }
        own.reserve.discard_below(grant.floor);
        let ids = grant.ids.start.max(self.floor)..grant.ids.end;
        if let Role::Borrower(_) = role {
            own.reserve.push(ids);
        } else if claim.block > 0 {
            own.block.push(ids);
            own.last_block = Some((claim.block.min(grant.ids.end - grant.ids.start), cx.now));
        }
        if claim.unreachable.is_some() {
            own.suspect_until = None;
        }
        own.generation = grant.generation;
        own.leased = grant.leased;
        self.last_error = None;
    }

    pub(super) fn next_borrow(&mut self, cx: &Surroundings<'_>) -> Option<IdAction> {
        let own = &self.own;
        let now = cx.now;
        let Role::Borrower(holder) = own.role else {
            return None;
        };
        let is_trusted = is_before(now, own.valid_until) && !is_before(now, own.suspect_until);
        let is_paused = own.borrowing.is_some() || is_before(now, own.borrow_at);
        if is_paused || !self.is_busy(now) || !(is_trusted || cx.is_service_down()) {
            return None;
        }
        let (count, at_least) = self.demand();
        let request = BorrowIds {
            table: self.table,
            count,
            at_least,
            joins: own.leased.joins,
        };
        self.queue.iter_mut().for_each(|q| q.is_sent = true);
        self.own.borrowing = Some(now);
        Some(IdAction::Borrow(now, holder, request))
    }

    /// Handles the result of the call to the holder that was sent at `sent`.
    pub(in crate::auto_increment) fn borrowed(
        &mut self,
        sent: Instant,
        result: Result<BorrowedIds, IdRefusal>,
        cx: &mut Surroundings<'_>,
    ) -> Vec<IdAction> {
        self.follow_heartbeats(cx);
        let mut actions = Vec::new();
        match result {
            _ if self.own.borrowing != Some(sent) => return self.advance(cx),
            Ok(borrowed) => actions = self.distribute(borrowed),
            Err(IdRefusal::Exhausted) => {
                let batch = self
                    .queue
                    .extract_if(.., |q| q.is_sent && q.request.count > 0);
                actions.extend(batch.map(|q| IdAction::Reply(q.ticket, Err(IdRefusal::Exhausted))));
            }
            Err(refusal) => {
                self.own.borrow_at = Some(cx.now + BORROW_PAUSE);
                self.own.must_claim |= refusal == IdRefusal::NotHolder;
                if let IdRefusal::Unavailable(why) = refusal {
                    self.own.suspect_until = Some(cx.now + LEASE);
                    self.last_error = Some(why);
                }
            }
        }
        self.own.borrowing = None;
        actions.extend(self.advance(cx));
        actions
    }

    /// Divides borrowed ids among the requests of the batch.
    fn distribute(&mut self, BorrowedIds { mut ids, leased }: BorrowedIds) -> Vec<IdAction> {
        self.own.suspect_until = None;
        self.own.degraded_until = None;
        self.raise_position(ids.end);
        if leased.next > self.own.leased.next && leased.joins >= self.own.leased.joins {
            self.own.leased = leased;
        }
        // An explicit id may have overtaken the reply. Requests that get nothing join the next batch.
        ids.start = ids.start.max(self.floor).min(ids.end);
        let mut actions = Vec::new();
        for queued in std::mem::take(&mut self.queue) {
            let request = queued.request;
            if queued.is_sent && request.count <= ids.end - ids.start {
                let share = self.hand_over(request.by, ids.start..ids.start + request.count);
                ids.start = share.end;
                actions.push(IdAction::Reply(queued.ticket, Ok(share)));
            } else {
                self.queue.push(queued);
            }
        }
        actions
    }
}
