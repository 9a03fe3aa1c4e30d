//! Ends the tests with a message if a thread waits for a lock that it holds itself.

use std::io::Write as _;
use std::sync::{Arc, Mutex, Once, Weak};
use std::thread::{self, Thread};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(10);

/// The calls since the last look. Those that have returned cannot be upgraded.
static CALLS: Mutex<Vec<Weak<(Thread, &str)>>> = Mutex::new(Vec::new());

/// Calls `lock`, and reports `rule` if the call does not return.
pub(crate) fn must_return<T>(rule: &'static str, lock: impl FnOnce() -> T) -> T {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| drop(thread::spawn(watch)));
    let call = Arc::new((thread::current(), rule));
    CALLS.lock().unwrap().push(Arc::downgrade(&call));
    lock()
}

#[expect(clippy::disallowed_methods, reason = "a blocked thread also blocks its runtime's timers")]
fn watch() {
    loop {
        let calls = std::mem::take(&mut *CALLS.lock().unwrap());
        thread::sleep(PATIENCE);
        if let Some((thread, rule)) = calls.iter().find_map(Weak::upgrade).as_deref() {
            // The harness would capture the output of a panic.
            writeln!(std::io::stderr(), "{}: {rule}", thread.name().unwrap_or_default()).ok();
            std::process::abort();
        }
    }
}
