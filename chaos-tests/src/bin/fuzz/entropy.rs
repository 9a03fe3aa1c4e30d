//! Makes the randomness of this process reproducible. Both the order of hash maps and tokio's choice among ready
//! `select!` branches depend on the system's `getrandom`. The standard library allows a program to replace that
//! function.
//!
//! Only this program replaces `getrandom`. The program does not communicate with the outside world, so predictable
//! random numbers are safe.

use std::ffi::{c_uint, c_void};
use std::sync::atomic::{AtomicU64, Ordering};

static STATE: AtomicU64 = AtomicU64::new(0x5eed);

/// Runs `act` in a separate thread and then restores the generator's state, so that the random numbers drawn by
/// `act` do not affect the simulated run. Logging is initialised in this way.
///
/// # Errors
/// When no thread can be started, or `act` panics.
pub(crate) fn apart(act: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    let before = STATE.load(Ordering::Relaxed);
    let done = std::thread::Builder::new().spawn(act)?.join();
    STATE.store(before, Ordering::Relaxed);
    done.map_err(|_panic| std::io::Error::other("the thread panicked"))
}

/// Replaces the system call. It returns the same bytes in each run (SplitMix64, Steele et al. 2014).
///
/// # Safety
/// As with libc's `getrandom`, `buffer` must be valid for `length` bytes.
#[expect(unsafe_code, reason = "the symbol that std calls for randomness must be defined here")]
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, _flags: c_uint) -> isize {
    for at in 0..length {
        let state = STATE.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        let mut mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let [byte, ..] = (mixed ^ (mixed >> 31)).to_le_bytes();
        // SAFETY: the caller guarantees `length` bytes from `buffer`, and `at` is below `length`.
        unsafe { buffer.cast::<u8>().add(at).write(byte) };
    }
    isize::try_from(length).unwrap_or(-1)
}
