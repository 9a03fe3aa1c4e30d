//! An allocator that counts bytes per thread, to measure the maximum memory of a decoder.
//!
//! A program installs it with `#[global_allocator] static METER: Meter = Meter;`.
#![expect(unsafe_code, reason = "an allocator is unsafe to implement; this one only counts")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

/// The system's allocator with counters.
#[derive(Debug, Clone, Copy, Default)]
pub struct Meter;

thread_local! {
    static LIVE: Cell<isize> = const { Cell::new(0) };
    static CALLS: Cell<u64> = const { Cell::new(0) };
    static PEAK: Cell<isize> = const { Cell::new(0) };
}

fn count(bytes: usize, sign: isize) {
    let bytes = isize::try_from(bytes).unwrap_or(isize::MAX);
    // Errors are ignored, since the counters of an exiting thread may already be destroyed.
    let _ended = CALLS.try_with(|calls| calls.set(calls.get() + u64::from(sign > 0)));
    let _ended = LIVE.try_with(|live| {
        live.set(live.get().saturating_add(bytes.saturating_mul(sign)));
        let _ended = PEAK.try_with(|peak| peak.set(peak.get().max(live.get())));
    });
}

// SAFETY: all calls are forwarded unchanged to the system's allocator. The counters are cells of the current
// thread and allocate nothing.
unsafe impl GlobalAlloc for Meter {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 1);
        // SAFETY: the caller has the same obligations.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(layout.size(), -1);
        // SAFETY: the caller has the same obligations.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // The old and the new block may both exist for a moment.
        count(size, 1);
        count(layout.size(), -1);
        // SAFETY: the caller has the same obligations.
        unsafe { System.realloc(pointer, layout, size) }
    }
}

/// The number of allocations that this thread has made.
pub fn allocations() -> u64 {
    CALLS.get()
}

/// Runs `work`. Returns its result and its peak memory use in bytes. The peak is 0 if no [`Meter`] is installed.
pub fn measure<T>(work: impl FnOnce() -> T) -> (T, usize) {
    let before = LIVE.get();
    PEAK.set(before);
    let done = work();
    (done, usize::try_from(PEAK.get() - before).unwrap_or(0))
}
