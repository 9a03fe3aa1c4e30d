//! Parses points in time: `2026-01-31T12:00:00Z`, `2026-01-31 12:00`, Unix seconds, or `10m` ago.

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use swarm_manifest::duration;
use swarm_model::units::Timestamp;

/// Parses a point in time. Durations count back from `now`. A time without an offset is in `zone`.
///
/// # Errors
/// The message says how to write a time.
pub fn parse(text: &str, now: Timestamp, zone: &TimeZone) -> Result<Timestamp, String> {
    if text.as_bytes().get(4) == Some(&b'-')
        && let Some(moment) = of_calendar(text, zone)
    {
        // Times before 1970 are treated as 1970, since no record is older than that.
        let millis = u64::try_from(moment.as_millisecond()).unwrap_or_default();
        return Ok(Timestamp::from_millis(millis));
    }
    // As in Docker, 0 is the start of 1970. Other short numbers are refused as ambiguous: they could mean either
    // seconds ago or Unix seconds.
    if (text.len() >= 9 || text == "0")
        && let Some(millis) = duration::scaled(text, 1000)
    {
        return Ok(Timestamp::from_millis(millis));
    }
    let span = duration::parse(text).map_err(|_not_a_span| {
        format!(
            "\"{text}\" is not a time: write 2026-01-31T12:00:00 (local time, or with Z or +01:00), \
             Unix seconds, or 10m (ago)"
        )
    })?;
    Ok(Timestamp::from_millis(now.as_millis().saturating_sub(duration::millis(span))))
}

fn of_calendar(text: &str, zone: &TimeZone) -> Option<jiff::Timestamp> {
    if let Ok(moment) = text.parse::<jiff::Timestamp>() {
        return Some(moment);
    }
    // A date with an offset but without a time is refused, since the offset would be ignored.
    let is_local = |c: char| c.is_ascii_digit() || "-:T. ".contains(c);
    let local: DateTime = text.parse().ok().filter(|_| text.chars().all(is_local))?;
    // When clocks are set back, an hour occurs twice. The first occurrence is used.
    zone.to_ambiguous_timestamp(local).compatible().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, zone: &str, want: &str) {
        let zone = TimeZone::get(zone).expect("is a zone");
        let now = Timestamp::from_millis(1_800_000_000_000);
        let read = parse(text, now, &zone).map(|moment| moment.to_string());
        assert_eq!(read.as_deref(), Ok(want), "{text}");
    }

    #[test]
    fn a_time_without_an_offset_is_in_the_users_zone() {
        check("2026-12-21T21:33", "Asia/Tokyo", "2026-12-21T12:33:00.000Z");
        check("2026-12-21 21:33:05", "Asia/Tokyo", "2026-12-21T12:33:05.000Z");
        check("2026-12-21", "Asia/Tokyo", "2026-12-20T15:00:00.000Z");
        check("2026-07-01T12:00:00.5", "Europe/Berlin", "2026-07-01T10:00:00.500Z");
        check("2026-12-01T12", "Europe/Berlin", "2026-12-01T11:00:00.000Z");
        check("2026-10-25T02:30", "Europe/Berlin", "2026-10-25T00:30:00.000Z");
        check("2026-03-29T02:30", "Europe/Berlin", "2026-03-29T01:30:00.000Z");
    }

    #[test]
    fn times_with_an_offset_do_not_depend_on_the_zone() {
        for (text, want) in [
            ("2026-12-21T21:33:00Z", "2026-12-21T21:33:00.000Z"),
            ("2026-12-21T21:33Z", "2026-12-21T21:33:00.000Z"),
            ("2026-12-21T21:33:00+01:00", "2026-12-21T20:33:00.000Z"),
            ("0", "1970-01-01T00:00:00.000Z"),
            ("1969-12-31", "1970-01-01T00:00:00.000Z"),
            ("1700000000", "2023-11-14T22:13:20.000Z"),
            ("1700000000.5", "2023-11-14T22:13:20.500Z"),
            ("10m", "2027-01-15T07:50:00.000Z"),
        ] {
            check(text, "Asia/Tokyo", want);
        }
    }

    #[test]
    fn invalid_times_are_refused() {
        let now = Timestamp::from_millis(0);
        for text in [
            "",
            "yesterday",
            "10",
            "2026-13-01",
            "2026-01-31+01:00",
            "2026-01-31T25:00",
            "äöüäöüäöü",
        ] {
            assert!(parse(text, now, &TimeZone::UTC).is_err(), "{text}");
        }
    }
}
