//! Values of flags and arguments, in the forms that Docker accepts.

use std::time::Duration;

use swarm_model::units::{parse_duration, parse_size};

/// Parses a boolean: `true`, `1`, `false` or `0`. An empty value is true.
pub(super) fn switch(text: &str) -> Result<bool, String> {
    match text.to_lowercase().as_str() {
        "true" | "1" | "" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(format!("{text:?} is neither true nor false")),
    }
}

/// An unsigned number. `u32::MAX` is refused, because it is not a valid user or group id.
pub(super) fn number(text: &str) -> Result<u32, String> {
    let number = text.parse().ok().filter(|number| *number != u32::MAX);
    number.ok_or_else(|| format!("{text:?} is not a number"))
}

/// A time like `1m30s` or `0.5s`.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    parse_duration(text, Duration::from_nanos(1))
        .ok()
        .ok_or_else(|| format!("{text:?} is not a duration: write it like 30s or 1m30s"))
}

/// A number of bytes like `4096` or `64m`.
pub(super) fn size(text: &str) -> Result<u64, String> {
    parse_size(text)
        .map(|size| size.0)
        .ok_or_else(|| format!("{text:?} is not a size: write it like 64m"))
}

/// Expands a port or port range of `EXPOSE`, like `80/tcp`. A host port before a colon is ignored.
pub(super) fn ports(text: &str) -> Result<Vec<String>, String> {
    let read = || {
        let (range, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let protocol = protocol.to_lowercase();
        let range = range.rsplit(':').next()?;
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
        let is_valid = first <= last && ["tcp", "udp", "sctp"].contains(&protocol.as_str());
        is_valid.then(|| (first..=last).map(|port| format!("{port}/{protocol}")).collect())
    };
    read().ok_or_else(|| format!("{text:?} is not a port: write it like 80, 53/udp or 8000-8010"))
}
