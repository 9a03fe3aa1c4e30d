//! Starts daemons with a wrong wall clock. libfaketime shifts the wall clock and leaves the monotonic clock
//! unchanged.

use std::fs;
use std::path::{Path, PathBuf};

/// The environment variables that shift a clock by the offset `by`, such as `+3600` or `-2d`. If `by` is a path,
/// the offset is read from that file. Returns `None` if libfaketime is not installed.
pub fn wrong_clock(by: &str) -> Option<Vec<(String, String)>> {
    let library = fake_time()?.to_string_lossy().into_owned();
    let key = if by.starts_with('/') { "FAKETIME_TIMESTAMP_FILE" } else { "FAKETIME" };
    let all = [
        ("LD_PRELOAD", library.as_str()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        (key, by),
        ("FAKETIME_NO_CACHE", "1"),
    ];
    Some(all.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec())
}

fn fake_time() -> Option<PathBuf> {
    let arch = format!("/usr/lib/{}-linux-gnu/faketime", std::env::consts::ARCH);
    let places = [arch.as_str(), "/usr/lib/faketime", "/usr/lib64/faketime"];
    places
        .iter()
        .map(|place| PathBuf::from(place).join("libfaketimeMT.so.1"))
        .find(|it| it.exists())
}

/// When dropped, removes the files that libfaketime leaves in shared memory for each killed process. This value
/// has to be dropped after the cluster. Values are dropped in reverse order, so create it before the cluster.
#[derive(Debug, Default)]
pub struct ClockLeftovers(Vec<i32>);

impl ClockLeftovers {
    /// Remembers the process id of a daemon with a wrong clock.
    pub fn of(&mut self, pid: Option<i32>) {
        self.0.extend(pid);
    }
}

impl Drop for ClockLeftovers {
    fn drop(&mut self) {
        for pid in &self.0 {
            for file in [format!("faketime_shm_{pid}"), format!("sem.faketime_sem_{pid}")] {
                // The files of a daemon that exited normally are gone already.
                let _gone = fs::remove_file(Path::new("/dev/shm").join(file));
            }
        }
    }
}
