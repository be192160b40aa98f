//! More busy accounts than connections. If every statement took the first free connection, each would take
//! that of the account that comes next, and all would log in anew. So an account that has just lost its
//! connection sits out a turn, while the others keep theirs.

use crate::conn::ConnClass;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// An account is busy if it comes back within this time of giving a connection back.
const BUSY: Duration = Duration::from_millis(20);
/// The longest that an account sits out.
const TURN_MAX: Duration = Duration::from_millis(50);
/// After so many leases a turn is over for the first who sits out: one login among them is hardly felt.
const LEASES_PER_TURN: u32 = 64;
/// Accounts of which it is remembered that they lost a connection.
const LOST_MAX: usize = 256;

pub(super) struct Turns {
    /// Whose connections were taken, each with the time when it was given back.
    lost: VecDeque<(ConnClass, Instant)>,
    /// Leases that must end before the next turn does.
    leases_left: u32,
    turn_max: Duration,
}

impl Turns {
    /// For statements that may `wait` so long in all.
    pub(super) fn new(wait: Duration) -> Self {
        Self {
            lost: VecDeque::new(),
            leases_left: 0,
            turn_max: TURN_MAX.min(wait / 4),
        }
    }

    pub(super) fn lease_ended(&mut self) {
        self.leases_left = self.leases_left.saturating_sub(1);
    }

    /// A connection that was idle since then goes to another account.
    pub(super) fn note_lost(&mut self, class: ConnClass, idle_since: Instant, now: Instant) {
        self.lost.retain(|(_, since)| !is_unused(*since, now));
        if self.lost.len() >= LOST_MAX {
            self.lost.pop_front();
        }
        self.lost.push_back((class, idle_since));
    }

    /// True if the account would still have a connection, had it not been taken a moment ago.
    pub(super) fn is_busy(&self, class: ConnClass, now: Instant) -> bool {
        let mut lost = self.lost.iter();
        lost.any(|(c, since)| *c == class && !is_unused(*since, now))
    }

    /// Ends the turn of one who has sat out since then, if it is time.
    pub(super) fn end_turn(&mut self, since: Instant, now: Instant) -> bool {
        let is_over = self.leases_left == 0 || now.duration_since(since) >= self.turn_max;
        if is_over {
            self.leases_left = LEASES_PER_TURN;
        }
        is_over
    }
}

/// True for a connection that no busy account comes back to.
pub(super) fn is_unused(idle_since: Instant, now: Instant) -> bool {
    now.duration_since(idle_since) >= BUSY
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_comes_back_at_once_is_busy() {
        let (mut turns, now) = (Turns::new(Duration::from_secs(1)), Instant::now());
        let class = ConnClass::default();
        let other = ConnClass {
            found_rows: true,
            ..class
        };
        turns.note_lost(class, now, now);
        assert!(turns.is_busy(class, now + BUSY / 2));
        assert!(!turns.is_busy(class, now + BUSY) && !turns.is_busy(other, now));
    }

    #[test]
    fn a_turn_ends_by_leases_or_by_time() {
        let (mut turns, now) = (Turns::new(Duration::from_secs(1)), Instant::now());
        assert!(turns.end_turn(now, now), "a single login waits for nothing");
        (1..LEASES_PER_TURN).for_each(|_| turns.lease_ended());
        assert!(!turns.end_turn(now, now));
        turns.lease_ended();
        assert!(turns.end_turn(now, now));
        assert!(!turns.end_turn(now, now + TURN_MAX / 2));
        assert!(turns.end_turn(now, now + TURN_MAX));
    }
}
