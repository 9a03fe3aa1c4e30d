//! Exits the process after a fatal error in any thread. Otherwise packets or responses would be lost silently. The
//! daemon reads the reason and starts a new data plane, which takes over the devices.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The file for the reason.
static FAILURE: OnceLock<PathBuf> = OnceLock::new();
const FAILED: i32 = 101;

/// Makes a panic in any thread exit the process. The reason is written to `failure`.
pub(super) fn exit_on_panic(failure: &Path) {
    FAILURE.get_or_init(|| failure.to_owned());
    std::panic::set_hook(Box::new(|panic| fail(&panic.to_string())));
}

/// Records the reason and exits the process.
#[expect(clippy::exit, reason = "a core dump after an abort would contain keys")]
pub(super) fn fail(why: &str) -> ! {
    if let Some(failure) = FAILURE.get() {
        fs::write(failure, why).ok();
    }
    std::process::exit(FAILED)
}
