//! The digest table stays within its memory budget, and counting a tracked digest allocates nothing.
#![allow(unsafe_code, clippy::unwrap_used, missing_docs)]

use stats::{Digest, DigestTable, Measurement};
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::rc::Rc;

/// Wraps the system allocator and counts allocations and live bytes per thread.
struct CountingAllocator;

thread_local! {
    static CALLS: Cell<u64> = const { Cell::new(0) };
    static LIVE: Cell<i64> = const { Cell::new(0) };
}

fn note(bytes: i64) {
    let _ = CALLS.try_with(|c| c.set(c.get() + u64::from(bytes > 0)));
    let _ = LIVE.try_with(|l| l.set(l.get() + bytes));
}

// SAFETY: every call is forwarded unchanged to the system allocator. The counters are plain thread-local
// integers that allocate nothing and are accessed only while they exist (`try_with`).
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        note(layout.size() as i64);
        // SAFETY: the caller upholds the same contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        note(-(layout.size() as i64));
        // SAFETY: as above.
        unsafe { System.dealloc(at, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn took(total_us: u64) -> Measurement<'static> {
    Measurement {
        total_us,
        shards: &[(1, 10)],
        user: "app",
        ..Default::default()
    }
}

#[test]
fn a_million_digests_stay_within_their_bytes() {
    const BYTES: usize = 24 << 20;
    let before = LIVE.get();
    let mut table = DigestTable::new(BYTES);
    let mut most = 0;
    for n in 0..1_000_000u64 {
        // Some statements are near the maximum displayed length.
        let length = if n % 8 == 0 { 980 } else { 10 };
        let text = format!("SELECT a{n} FROM {}", "t".repeat(length));
        let digest = Rc::new(Digest::new("shop", text));
        table.add(&digest, &took(n % 1_000));
        drop(digest);
        most = most.max(LIVE.get() - before);
    }
    assert!(most > 4 << 20 && most < BYTES as i64, "{most}");
}

#[test]
fn a_known_digest_allocates_nothing() {
    let mut table = DigestTable::new(1 << 20);
    let digest = Rc::new(Digest::new("shop", "SELECT ?".to_string()));
    table.add(&digest, &took(100));
    let before = CALLS.get();
    (0..10_000).for_each(|n| table.add(&digest, &took(n)));
    assert_eq!(CALLS.get(), before);
}
