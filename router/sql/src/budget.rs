//! Bounds the time and memory that planning one statement may take.
//!
//! Many planning steps search a statement once for each of its parts, which is harmless for real statements
//! and takes hours for crafted ones. So the functions that all of them use count their work here. An
//! exhausted budget unwinds to [`within`]: no step can mistake a search that was cut short for a result.
//! Work is counted, not timed, so load does not decide whether a statement runs.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// The steps that any statement may take.
const BASE_STEPS: usize = 64_000_000;
/// Further steps for each token, which pay for the linear passes.
const STEPS_PER_TOKEN: usize = 256;
/// The estimated memory that syntax trees and their analysis may take.
const BYTES_MAX: usize = 512 << 20;

thread_local! {
    // Both are `None` outside `within`.
    static STEPS_LEFT: Cell<Option<usize>> = const { Cell::new(None) };
    static BYTES_LEFT: Cell<Option<usize>> = const { Cell::new(None) };
}

/// The resource of which a statement needs too much.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BudgetExceeded {
    /// See [`spend`].
    Time,
    /// See [`allocate`].
    Memory,
}

/// Runs `work`, which must have no side effects, with the budget for a statement of `tokens` tokens. A
/// nested call uses the budget of the outermost one, and only that one fails.
pub fn within<T>(tokens: usize, work: impl FnOnce() -> T) -> Result<T, BudgetExceeded> {
    if STEPS_LEFT.get().is_some() {
        return Ok(work());
    }
    STEPS_LEFT.set(Some(BASE_STEPS + tokens * STEPS_PER_TOKEN));
    BYTES_LEFT.set(Some(BYTES_MAX));
    let done = catch_unwind(AssertUnwindSafe(work));
    STEPS_LEFT.set(None);
    BYTES_LEFT.set(None);
    done.map_err(|cause| match cause.downcast::<BudgetExceeded>() {
        Ok(exceeded) => *exceeded,
        Err(panic) => resume_unwind(panic),
    })
}

/// Counts work. One step is about one comparison of a token with a keyword.
#[inline]
pub fn spend(steps: usize) {
    STEPS_LEFT.with(|left| take(left, steps, BudgetExceeded::Time));
}

/// Counts memory, which is assumed to stay in use until the statement is planned.
pub fn allocate(bytes: usize) {
    BYTES_LEFT.with(|left| take(left, bytes, BudgetExceeded::Memory));
}

#[inline]
fn take(left: &Cell<Option<usize>>, amount: usize, exceeded: BudgetExceeded) {
    match left.get() {
        None => {}
        Some(available) if amount <= available => left.set(Some(available - amount)),
        // Unlike a panic, this prints nothing.
        Some(_) => resume_unwind(Box::new(exceeded)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_outermost_call_fails_and_the_next_starts_afresh() {
        let nested = within(0, || within(1, || spend(BASE_STEPS + 1)));
        assert_eq!(nested, Err(BudgetExceeded::Time));
        assert_eq!(
            within(0, || allocate(BYTES_MAX + 1)),
            Err(BudgetExceeded::Memory)
        );
        assert_eq!(within(1, || spend(BASE_STEPS + 1)), Ok(()));
        spend(usize::MAX);
    }
}
