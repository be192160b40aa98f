//! A seeded random number generator, and the message faults that it injects.

/// The outcome of sending a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delivery {
    Fine,
    RequestLost,
    ResponseLost,
    /// The request arrives after its sender has timed out.
    Late,
    /// The request is duplicated, and the sender gets the response to the second copy.
    Twice,
}

pub(crate) struct Rng {
    state: u64,
    /// True once no more faults are injected.
    pub(crate) faults_disabled: bool,
}

impl Rng {
    pub(crate) fn new(seed: u64) -> Self {
        let state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
        let faults_disabled = false;
        Self {
            state,
            faults_disabled,
        }
    }

    pub(crate) fn below(&mut self, n: usize) -> usize {
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        (self.state >> 33) as usize % n
    }

    /// True once in `once_in` calls on average, until faults are disabled.
    pub(crate) fn fault_once_in(&mut self, once_in: usize) -> bool {
        !self.faults_disabled && self.below(once_in) == 0
    }

    pub(crate) fn delivery(&mut self) -> Delivery {
        use Delivery::{Fine, Late, RequestLost, ResponseLost, Twice};
        if self.fault_once_in(4) {
            [RequestLost, ResponseLost, Late, Late, Twice][self.below(5)]
        } else {
            Fine
        }
    }

    /// Removes a random element, if there is one.
    pub(crate) fn take<T>(&mut self, waiting: &mut Vec<T>) -> Option<T> {
        (!waiting.is_empty()).then(|| waiting.swap_remove(self.below(waiting.len())))
    }
}
