//! Numbers that a seed repeats, and what they do to messages.

/// What becomes of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Fine,
    RequestLost,
    AnswerLost,
    /// It arrives when its sender has given up.
    Late,
    /// The answer is that to a second copy, which the receiver takes for a new request.
    Twice,
}

pub(crate) struct Luck {
    state: u64,
    /// Nothing goes wrong any more.
    pub(crate) is_calm: bool,
}

impl Luck {
    pub(crate) fn new(seed: u64) -> Self {
        let state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
        let is_calm = false;
        Self { state, is_calm }
    }

    pub(crate) fn below(&mut self, n: usize) -> usize {
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        (self.state >> 33) as usize % n
    }

    /// True once in so many times, until it is calm.
    pub(crate) fn is_bad(&mut self, once_in: usize) -> bool {
        !self.is_calm && self.below(once_in) == 0
    }

    pub(crate) fn fate(&mut self) -> Fate {
        use Fate::{AnswerLost, Fine, Late, RequestLost, Twice};
        match self.is_bad(4) {
            true => [RequestLost, AnswerLost, Late, Late, Twice][self.below(5)],
            false => Fine,
        }
    }

    /// One of those that wait, if there is one.
    pub(crate) fn take<T>(&mut self, waiting: &mut Vec<T>) -> Option<T> {
        (!waiting.is_empty()).then(|| waiting.swap_remove(self.below(waiting.len())))
    }
}
