//! One proxy's side of a table's sequence, as a pure state machine: events go in, [`IdAction`]s come out.
//!
//! The holder generates ids from its block. Any other proxy borrows them from the holder, one batch at a
//! time. No proxy gives a statement an id below its `floor`, except from its reserved block in an outage.

mod requests;
#[cfg(test)]
mod simulation;

use super::lease::{LEASE, Surroundings};
use super::ranges::IdRanges;
use catalog::TableId;
use catalog::sequence::{LeasedIds, SequenceClaim};
use peers::call::ids::{BorrowIds, IdExclusion, IdRefusal};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

/// Minimum interval between two passes over the queue that only the passing of time causes.
const TICK_MIN: Duration = Duration::from_millis(20);

/// The result of a request for ids.
pub(super) type IdResult = Result<Range<u64>, IdRefusal>;

/// What the catalog says about a sequence.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct SequenceSpec {
    /// The largest value of the column's type.
    pub max: u64,
    /// False if each proxy generates from its own block.
    pub ordered: bool,
}

/// Who requests ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Requester {
    /// The running statement of the session with this key.
    Session(u64),
    /// A local statement with an explicit id.
    Explicit,
    /// Another proxy, with its [`BorrowIds::joins`].
    Peer(u64),
}

/// A request for `count` consecutive ids, after raising the sequence to `at_least`.
#[derive(Debug, Clone, Copy)]
pub(super) struct IdRequest {
    pub by: Requester,
    pub count: u64,
    pub at_least: u64,
}

/// What the driver must do. The time at which a call is sent identifies its reply.
#[derive(Debug)]
pub(super) enum IdAction {
    /// Complete the request with this ticket.
    Reply(u64, IdResult),
    /// Submit a claim to the metadata service.
    Claim(Instant, SequenceClaim),
    /// Call the holder with this incarnation.
    Borrow(Instant, u64, BorrowIds),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Role {
    #[default]
    Unknown,
    /// Generates ids, but not before `from`. Without ordering, every proxy has this role.
    Holder { term: u64, from: Instant },
    /// Borrows ids from this incarnation.
    Borrower(u64),
}

#[derive(Debug)]
struct Queued {
    ticket: u64,
    request: IdRequest,
    /// The call to the holder that is in flight includes this request.
    is_sent: bool,
    /// The request cannot wait any longer.
    is_overdue: bool,
}

/// The state that ends with the proxy's incarnation, or when the sequence starts or stops being ordered.
#[derive(Debug, Default)]
struct Membership {
    incarnation: u64,
    role: Role,
    /// The generation of the last grant, and the end of its lease.
    generation: u64,
    valid_until: Option<Instant>,
    block: IdRanges,
    /// Size and time of the last leased block.
    last_block: Option<(u64, Instant)>,
    reserve: IdRanges,
    leased: LeasedIds,
    /// The [`LeasedIds::departures`] whose statements are known to have ended on the shards.
    fenced_departures: u64,
    /// No proxy will generate a smaller id, except in an outage.
    position: u64,
    /// The claim in flight.
    claiming: Option<(Instant, SequenceClaim)>,
    /// When the call to the holder that is in flight was sent.
    borrowing: Option<Instant>,
    /// The earliest time for the next claim, and for the next call to the holder.
    claim_at: Option<Instant>,
    borrow_at: Option<Instant>,
    /// Another proxy disagrees about who the holder is.
    must_claim: bool,
    /// The holder's failure to reply is recent until this time.
    suspect_until: Option<Instant>,
    /// Until this time, statements do not wait for ordered ids.
    degraded_until: Option<Instant>,
}

/// The state of one table's sequence in this proxy.
#[derive(Debug)]
pub(super) struct Sequence {
    table: TableId,
    spec: SequenceSpec,
    own: Membership,
    /// Greater than every explicit id seen, including one that arrived while a call was in flight.
    floor: u64,
    queue: Vec<Queued>,
    /// The ids that running statements were given, by session key.
    in_use: BTreeMap<u64, IdRanges>,
    /// The greatest [`BorrowIds::joins`] served.
    joins: u64,
    /// Number of ids given to local statements.
    generated: u64,
    /// Number of those that may be out of order, since the driver last asked.
    unordered: u64,
    /// The last request only raised the sequence.
    is_explicit: bool,
    is_closed: bool,
    tick_at: Option<Instant>,
    last_error: Option<String>,
}

fn is_before(now: Instant, limit: Option<Instant>) -> bool {
    limit.is_some_and(|limit| now < limit)
}

impl Sequence {
    pub(super) fn new(table: TableId, spec: SequenceSpec) -> Self {
        Self {
            table,
            spec,
            own: Membership::default(),
            floor: 0,
            queue: Vec::new(),
            in_use: BTreeMap::new(),
            joins: 0,
            generated: 0,
            unordered: 0,
            is_explicit: false,
            is_closed: false,
            tick_at: None,
            last_error: None,
        }
    }

    /// Follows a change of the table.
    pub(super) fn set_spec(&mut self, spec: SequenceSpec) {
        if spec.ordered != self.spec.ordered {
            self.own = Membership::default();
        }
        self.spec = spec;
    }

    pub(super) fn is_ordered(&self) -> bool {
        self.spec.ordered
    }

    /// Returns an id that no later generated id is below.
    pub(super) fn position(&self) -> u64 {
        self.own.position
    }

    /// Records that all proxies generate at least this id.
    pub(super) fn raise_position(&mut self, position: u64) {
        self.own.position = self.own.position.max(position);
    }

    pub(super) fn leased(&self) -> &LeasedIds {
        &self.own.leased
    }

    pub(super) fn set_leased(&mut self, leased: LeasedIds) {
        self.own.leased = leased;
    }

    /// Returns [`LeasedIds::departures`] if one of those proxies may still have a statement running.
    pub(super) fn unfenced_departures(&self) -> Option<u64> {
        Some(self.own.leased.departures()).filter(|n| *n > self.own.fenced_departures)
    }

    pub(super) fn set_fenced(&mut self, departures: u64) {
        self.own.fenced_departures = departures;
    }

    /// Returns the number of ids that may have been out of order since the last call.
    pub(super) fn take_unordered(&mut self) -> u64 {
        std::mem::take(&mut self.unordered)
    }

    /// Serves a request if that takes no action: the path of a holder's INSERT.
    pub(super) fn try_issue(&mut self, request: IdRequest, now: Instant) -> Option<Range<u64>> {
        let needed = request.count.saturating_add(self.low_water());
        let has_enough = self.own.block.last_len() >= needed || self.own.claiming.is_some();
        let may_issue = self.is_generating(now) && is_before(now, self.own.valid_until);
        if !has_enough || !may_issue || self.refuses(request) {
            return None;
        }
        self.issue(request)
    }

    /// Serves or queues a request.
    pub(super) fn enqueue(
        &mut self,
        ticket: u64,
        request: IdRequest,
        cx: &mut Surroundings<'_>,
    ) -> Vec<IdAction> {
        let queued = Queued {
            ticket,
            request,
            is_sent: false,
            is_overdue: false,
        };
        self.process([queued], cx)
    }

    /// Reacts to the passing of time. The driver calls this periodically while requests wait.
    pub(super) fn tick(&mut self, cx: &mut Surroundings<'_>) -> Vec<IdAction> {
        if is_before(cx.now, self.tick_at) {
            return Vec::new();
        }
        self.tick_at = Some(cx.now + TICK_MIN);
        self.advance(cx)
    }

    /// Completes a request that has waited too long, with unordered ids or an error.
    pub(super) fn expire(&mut self, ticket: u64, cx: &mut Surroundings<'_>) -> Vec<IdAction> {
        let mut queued = self.cancel(ticket);
        queued.iter_mut().for_each(|q| q.is_overdue = true);
        self.process(queued, cx)
    }

    /// Forgets a request that nobody waits for any more.
    pub(super) fn abandon(&mut self, ticket: u64) {
        self.cancel(ticket);
    }

    fn cancel(&mut self, ticket: u64) -> Option<Queued> {
        let at = self.queue.iter().position(|q| q.ticket == ticket)?;
        Some(self.queue.remove(at))
    }

    /// Records that a session's statement has ended.
    pub(super) fn end_statement(&mut self, session: u64) {
        self.in_use.remove(&session);
    }

    /// Makes sure that this proxy never generates the ascending ranges `ids`. The statement of session
    /// `except` does not count as using them. Returns `None` once the blocks were returned.
    pub(super) fn exclude(
        &mut self,
        ids: &[Range<u64>],
        except: Option<u64>,
    ) -> Option<IdExclusion> {
        self.raise_floor(ids.last().map_or(0, |last| last.end));
        self.own.reserve.discard(ids);
        let mut given = self.in_use.iter();
        let in_use = given.any(|(session, own)| Some(*session) != except && own.overlaps(ids));
        let joins = self.joins;
        (!self.is_closed).then_some(IdExclusion { in_use, joins })
    }

    /// Stops generating ids, and returns the rest of the last block.
    pub(super) fn close(&mut self) -> Option<Range<u64>> {
        self.is_closed = true;
        std::mem::take(&mut self.own).block.last()
    }

    fn raise_floor(&mut self, floor: u64) {
        if floor > self.floor {
            self.floor = floor;
            self.own.block.discard_below(floor);
        }
    }

    fn is_generating(&self, now: Instant) -> bool {
        matches!(self.own.role, Role::Holder { from, .. } if from <= now)
    }

    /// Returns true for another proxy's request that this one is not responsible for.
    fn refuses(&self, request: IdRequest) -> bool {
        let is_borrower = matches!(self.own.role, Role::Borrower(_));
        matches!(request.by, Requester::Peer(_))
            && (is_borrower || !self.spec.ordered || self.is_closed)
    }

    fn advance(&mut self, cx: &mut Surroundings<'_>) -> Vec<IdAction> {
        let queue = std::mem::take(&mut self.queue);
        self.process(queue, cx)
    }

    /// Serves or queues `requests`, and starts the calls that are due.
    fn process(
        &mut self,
        requests: impl IntoIterator<Item = Queued>,
        cx: &mut Surroundings<'_>,
    ) -> Vec<IdAction> {
        self.follow_heartbeats(cx);
        let mut actions = Vec::new();
        for queued in requests {
            match self.serve(&queued, cx) {
                Some(result) => actions.push(IdAction::Reply(queued.ticket, result)),
                None => self.queue.push(queued),
            }
        }
        actions.extend(self.next_claim(cx));
        actions.extend(self.next_borrow(cx));
        actions
    }

    fn follow_heartbeats(&mut self, cx: &Surroundings<'_>) {
        // Nobody tells a fenced proxy about explicit ids, so its blocks are void.
        if self.own.incarnation != cx.incarnation() {
            self.own = Membership::default();
            self.own.incarnation = cx.incarnation();
        }
        let renewed = cx.renewed_until(self.own.generation);
        self.own.valid_until = self.own.valid_until.max(renewed);
    }

    /// Returns the result of a request, or `None` if it must wait.
    fn serve(&mut self, queued: &Queued, cx: &Surroundings<'_>) -> Option<IdResult> {
        let request = queued.request;
        let now = cx.now;
        if self.refuses(request) {
            self.own.must_claim |= self.spec.ordered;
            return Some(Err(IdRefusal::NotHolder));
        }
        let is_valid = is_before(now, self.own.valid_until);
        let is_down = cx.is_service_down();
        if self.is_generating(now) && (is_valid || is_down) {
            if let Some(ids) = self.issue(request) {
                // A borrower checks with its own lease that this proxy is still the holder.
                let is_shared = self.joins > 0 || self.own.leased.proxies.len() > 1;
                let is_local = matches!(request.by, Requester::Session(_));
                if !is_valid && self.spec.ordered && is_shared && is_local {
                    self.unordered += request.count;
                }
                return Some(Ok(ids));
            }
            let next = self.own.leased.next.max(self.floor);
            let is_exhausted = next > self.spec.max || next.checked_add(request.count).is_none();
            if request.count > 0 && is_exhausted {
                return Some(Err(IdRefusal::Exhausted));
            }
        }
        if let Requester::Peer(_) = request.by {
            return is_down.then(|| Err(self.unavailable()));
        }
        let has_holder =
            matches!(self.own.role, Role::Borrower(_)) && !is_before(now, self.own.suspect_until);
        let is_degraded = is_before(now, self.own.degraded_until) || (is_down && !has_holder);
        if (is_degraded || queued.is_overdue)
            && let Some(ids) = self.fall_back(request, now)
        {
            return Some(Ok(ids));
        }
        (queued.is_overdue || self.is_closed).then(|| Err(self.unavailable()))
    }

    fn unavailable(&self) -> IdRefusal {
        let why = self.last_error.as_deref();
        IdRefusal::Unavailable(
            why.unwrap_or("the metadata service does not respond")
                .into(),
        )
    }

    /// Takes the next ids from the block.
    fn issue(&mut self, request: IdRequest) -> Option<Range<u64>> {
        self.raise_floor(request.at_least);
        self.is_explicit = request.count == 0;
        let ids = match request.count {
            // Only what the metadata service has recorded binds the next holder.
            0 => (self.floor <= self.own.leased.next).then_some(self.floor..self.floor)?,
            count => self.own.block.take(count)?,
        };
        self.own.degraded_until = None;
        if self.spec.ordered {
            self.raise_position(ids.end);
        }
        Some(self.hand_over(request.by, ids))
    }

    /// Takes unique ids without regard to their order.
    fn fall_back(&mut self, request: IdRequest, now: Instant) -> Option<Range<u64>> {
        let own = &mut self.own;
        let at_least = request.at_least;
        let ids = match request.count {
            0 => (at_least <= own.leased.next).then_some(at_least..at_least)?,
            count => own.block.take(count).or_else(|| own.reserve.take(count))?,
        };
        own.degraded_until = Some(now + LEASE);
        // The next call to the holder carries the floor, which restores the order.
        self.raise_floor(ids.end);
        if self.spec.ordered {
            self.unordered += request.count;
        }
        Some(self.hand_over(request.by, ids))
    }

    fn hand_over(&mut self, to: Requester, ids: Range<u64>) -> Range<u64> {
        match to {
            Requester::Session(session) => {
                self.generated = self.generated.saturating_add(ids.end - ids.start);
                self.in_use.entry(session).or_default().cover(ids.clone());
            }
            Requester::Peer(joins) => self.joins = self.joins.max(joins),
            Requester::Explicit => {}
        }
        ids
    }
}
