//! The wall clock of the command line: for ages in tables and for `--since`.

use std::time::{SystemTime, UNIX_EPOCH};

use jiff::tz::TimeZone;
use swarm_manifest::duration;
use swarm_model::units::{self, Timestamp};

/// The time now.
#[expect(clippy::disallowed_methods, reason = "the one place where commands read the wall clock")]
pub(crate) fn now() -> Timestamp {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_millis(units::millis(since_epoch))
}

/// The user's time zone from `TZ` or `/etc/localtime`, UTC if neither is set.
pub(crate) fn zone() -> TimeZone {
    TimeZone::system()
}

/// `time` in the user's zone, like `2026-01-31 14:00:05`.
pub(crate) fn local(time: Timestamp) -> String {
    let moment =
        jiff::Timestamp::from_second((time.as_millis() / 1000).cast_signed()).unwrap_or_default();
    zone().to_datetime(moment).to_string().replace('T', " ")
}

/// The time since `then`, like `5 minutes ago`.
pub(crate) fn ago(then: Timestamp) -> String {
    let span = duration::in_words(now().since(then)).to_lowercase();
    format!("{span} ago")
}
