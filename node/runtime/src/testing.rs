//! Support for the unit tests of this crate.

use std::fs::File;
use std::io::Write as _;

use rustix::process::geteuid;

/// Whether the test runs as root. If not, reports the test as skipped, also in the file that `SWARM_SKIPPED`
/// names.
pub(crate) fn has_root() -> bool {
    if geteuid().is_root() {
        return true;
    }
    let test = std::thread::current().name().unwrap_or("a test").to_owned();
    let line = format!("{test}: needs root\n");
    eprint!("skipped: {line}");
    if let Some(path) = std::env::var_os("SWARM_SKIPPED") {
        let mut file = File::options().create(true).append(true).open(path).unwrap();
        file.write_all(line.as_bytes()).unwrap();
    }
    false
}
