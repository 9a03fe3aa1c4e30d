//! The site's time of day, in the time zone of the node that leads it.

use jiff::tz::TimeZone;
use swarm_model::units::Timestamp;

/// The minute of the day.
pub(crate) fn minute(now: Timestamp) -> u16 {
    let now = i64::try_from(now.as_millis())
        .ok()
        .and_then(|it| jiff::Timestamp::from_millisecond(it).ok());
    let time = TimeZone::system().to_datetime(now.unwrap_or_default());
    u16::from(time.hour().unsigned_abs()) * 60 + u16::from(time.minute().unsigned_abs())
}
