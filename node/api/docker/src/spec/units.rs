//! Docker's units: durations in nanoseconds, processors in billionths.

/// Billionths of a processor in a thousandth.
const NANO_IN_MILLI: u64 = 1_000_000;
/// Nanoseconds in a millisecond.
const NANOS: u64 = 1_000_000;

/// Nanoseconds.
pub(super) fn nanos(millis: u64) -> i64 {
    i64::try_from(millis.saturating_mul(NANOS)).unwrap_or(i64::MAX)
}

/// Milliseconds, rounded up. Negative durations are zero.
pub(crate) fn millis(nanos: i64) -> u64 {
    u64::try_from(nanos).unwrap_or_default().div_ceil(NANOS)
}

/// Billionths of a processor.
pub(super) fn nano_cpus(milli: u64) -> u64 {
    milli.saturating_mul(NANO_IN_MILLI)
}

/// Thousandths of a processor, rounded up.
pub(crate) fn milli_cpus(nano: u64) -> u64 {
    nano.div_ceil(NANO_IN_MILLI)
}

/// The text, if there is one.
pub(crate) fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
