//! The default values of fields that are omitted from the encoding.
//!
//! The usual default is the value that is encoded as a single zero: `None`, `false`, 0, an empty text, list or
//! map, the first variant of an enum (if that variant has no fields), or a struct whose fields are all left out.
//! Fields with another default are listed here.
//!
//! Each entry must agree with the field's `#[serde(default)]`, and can never change: stored bytes depend on it.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::known::{Owner, key};
use super::number::put;

/// A default that is not encoded as zero.
#[derive(Debug, Clone, Copy)]
enum Value {
    Number(u64),
    /// A text, or the name of an enum's variant.
    Text(&'static str),
}

use Value::{Number, Text};

/// Type, field, default.
const DEFAULTS: [(&str, &str, Value); 18] = [
    ("Autoscale", "WindowMs", Number(300_000)),
    ("ClusterSpec", "TaskHistoryLimit", Number(5)),
    ("ClusterSpec", "SnapshotInterval", Number(10_000)),
    ("ClusterSpec", "CertExpiryMs", Number(7_776_000_000)),
    ("ClusterSpec", "MaxVoters", Number(5)),
    ("JobPolicy", "KeepRuns", Number(10)),
    ("Probe", "IntervalMs", Number(10_000)),
    ("Probe", "TimeoutMs", Number(5000)),
    ("Probe", "Retries", Number(3)),
    ("Probe", "StartIntervalMs", Number(1000)),
    ("RestartPolicy", "Condition", Text("any")),
    ("ScheduleSpec", "TimeZone", Text("UTC")),
    ("ServiceSpec", "Priority", Number(50)),
    ("TaskTemplate", "StopSignal", Text("SIGTERM")),
    ("TaskTemplate", "StopGraceMs", Number(10_000)),
    ("UpdatePolicy", "Parallelism", Number(1)),
    ("UpdatePolicy", "MonitorMs", Number(5000)),
    ("UpdatePolicy", "StartTimeoutMs", Number(300_000)),
];

static ENCODED: LazyLock<BTreeMap<(usize, Owner), Vec<u8>>> = LazyLock::new(|| {
    let encoded = |value| {
        let mut bytes = Vec::new();
        match value {
            Number(number) => put(&mut bytes, number.into()),
            Text(text) => {
                put(&mut bytes, text.len() as u128);
                bytes.extend(text.as_bytes());
            }
        }
        bytes
    };
    DEFAULTS.into_iter().map(|(name, field, value)| (key((name, field)), encoded(value))).collect()
});

/// The encoded default of `field`, used when the field was omitted. The first argument names the type that has the
/// field and, for an enum, the variant.
pub(super) fn encoded((name, variant): Owner, field: &'static str) -> &'static [u8] {
    let found = if variant.is_empty() { ENCODED.get(&key((name, field))) } else { None };
    found.map_or(&[0], Vec::as_slice)
}
