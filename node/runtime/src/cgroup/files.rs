//! The files of a control group.

use std::fs;
use std::io;
use std::path::Path;

/// The kernel's default period of CPU bandwidth.
pub(super) const CPU_PERIOD_US: u64 = 100_000;

/// A limit that the kernel refused.
#[derive(Debug)]
pub(super) struct Refused {
    pub(super) limit: &'static str,
    pub(super) source: io::Error,
}

pub(super) fn make(dir: &Path) -> io::Result<()> {
    match fs::create_dir(dir) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

/// Writes `text` with a single system call, as cgroup files require.
pub(super) fn write(path: &Path, text: &str) -> io::Result<()> {
    use std::io::Write;
    fs::OpenOptions::new().write(true).open(path)?.write_all(text.as_bytes())
}

/// The value after `name` in a file with lines of `name value`; 0 if there is none.
pub(super) fn counter(path: &Path, name: &str) -> u64 {
    let text = fs::read_to_string(path).unwrap_or_default();
    text.lines()
        .filter_map(|line| line.split_once(' '))
        .find(|(key, _)| *key == name)
        .and_then(|(_, value)| value.trim().parse().ok())
        .unwrap_or(0)
}
