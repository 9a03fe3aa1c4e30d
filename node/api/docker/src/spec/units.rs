//! Converts Docker's units: nanoseconds and nano-CPUs.

/// Nano-CPUs in a milli-CPU.
const NANO_IN_MILLI: u64 = 1_000_000;
/// Nanoseconds in a millisecond.
const NANOS: u64 = 1_000_000;

/// Converts milliseconds to nanoseconds.
pub(super) fn nanos(millis: u64) -> i64 {
    i64::try_from(millis.saturating_mul(NANOS)).unwrap_or(i64::MAX)
}

/// Converts nanoseconds to milliseconds, rounded up. Negative durations become zero.
pub(crate) fn millis(nanos: i64) -> u64 {
    u64::try_from(nanos).unwrap_or_default().div_ceil(NANOS)
}

/// Converts milli-CPUs to nano-CPUs.
pub(super) fn nano_cpus(milli: u64) -> u64 {
    milli.saturating_mul(NANO_IN_MILLI)
}

/// Converts nano-CPUs to milli-CPUs, rounded up.
pub(crate) fn milli_cpus(nano: u64) -> u64 {
    nano.div_ceil(NANO_IN_MILLI)
}

/// `None` for an empty string, which means "unset" in Docker's API.
pub(crate) fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
