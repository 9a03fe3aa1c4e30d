//! Ends this process when a part of it cannot go on: without it, packets or answers would be missing silently. The
//! daemon reads the reason and starts a successor, which takes over the devices.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The file for the reason.
static FAILURE: OnceLock<PathBuf> = OnceLock::new();
const FAILED: i32 = 101;

/// Lets a panic of any thread end the process. The reason is written to `failure`.
pub(super) fn end_with_any_thread(failure: &Path) {
    FAILURE.get_or_init(|| failure.to_owned());
    std::panic::set_hook(Box::new(|panic| end(&panic.to_string())));
}

/// Ends this process.
#[expect(clippy::exit, reason = "a core dump after an abort would contain keys")]
pub(super) fn end(why: &str) -> ! {
    if let Some(failure) = FAILURE.get() {
        fs::write(failure, why).ok();
    }
    std::process::exit(FAILED)
}
