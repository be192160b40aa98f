//! One read buffer per thread, so that idle connections need none of their own.

use std::cell::RefCell;

/// Maximum bytes per read.
pub(crate) const SCRATCH_BYTES: usize = 64 * 1024;

thread_local! {
    static SCRATCH: RefCell<Box<[u8]>> = RefCell::new(vec![0; SCRATCH_BYTES].into_boxed_slice());
}

/// Lends the thread's read buffer to the synchronous closure `f`.
pub fn with_scratch<R>(f: impl FnOnce(&mut [u8]) -> R) -> R {
    SCRATCH.with(|s| match s.try_borrow_mut() {
        Ok(mut buf) => f(&mut buf),
        // Already borrowed further up the call stack: use a small temporary buffer.
        Err(_) => f(&mut [0; 4096]),
    })
}
