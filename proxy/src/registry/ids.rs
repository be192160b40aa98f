//! Session ids (CONNECTION_ID()), unique across the proxies of a cluster.
//!
//! ```text
//! | proxy number, 10 bits | session counter, 22 bits |
//! ```
//! The metadata service assigns the proxy number at registration. A standalone proxy, or one that has not
//! registered yet, uses 0; its ids are unique only within the proxy.

use catalog::incarnation::NUMBER_MAX;

/// Width of the session counter.
const COUNT_BITS: u32 = 22;
/// Maximum counter value, after which it wraps to 1.
const COUNT_MAX: u32 = (1 << COUNT_BITS) - 1;

const _: () = assert!((NUMBER_MAX as u32) < 1 << (u32::BITS - COUNT_BITS));

/// Returns the number of the proxy that issued an id.
pub(crate) fn number_of(id: u32) -> u16 {
    (id >> COUNT_BITS) as u16
}

/// Allocates session ids.
#[derive(Debug, Default)]
pub(super) struct Ids {
    number: u16,
    last: u32,
}

impl Ids {
    /// Returns the proxy number that prefixes new ids.
    pub(super) fn number(&self) -> u16 {
        self.number
    }

    /// Sets the proxy number for new ids.
    pub(super) fn set_number(&mut self, number: u16) {
        self.number = number;
    }

    /// Returns an unused id, or `None` if all are in use.
    pub(super) fn next(&mut self, in_use: impl Fn(u32) -> bool) -> Option<u32> {
        for _ in 0..COUNT_MAX {
            self.last = self.last % COUNT_MAX + 1;
            let id = u32::from(self.number) << COUNT_BITS | self.last;
            if !in_use(id) {
                return Some(id);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_count_from_one_and_are_prefixed_with_the_proxy_number() {
        let mut ids = Ids::default();
        assert_eq!(ids.next(|_| false), Some(1));
        assert_eq!((ids.next(|_| false), number_of(2)), (Some(2), 0));
        ids.set_number(3);
        let id = ids.next(|_| false).unwrap();
        assert_eq!((number_of(id), id & COUNT_MAX), (3, 3));
        ids.set_number(NUMBER_MAX);
        assert_eq!(number_of(ids.next(|_| false).unwrap()), NUMBER_MAX);
    }

    #[test]
    fn ids_in_use_are_skipped_after_wraparound() {
        let mut ids = Ids {
            number: 5,
            last: COUNT_MAX - 1,
        };
        let first = 5 << COUNT_BITS;
        assert_eq!(ids.next(|_| false), Some(first | COUNT_MAX));
        let busy = [first | 1, first | 2];
        assert_eq!(ids.next(|id| busy.contains(&id)), Some(first | 3));
        assert_eq!(ids.next(|_| true), None);
    }
}
