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

/// Like [`parse`], but returns the end of the minute, second or day that `text` names. A time of day, such as
/// `14:00`, means its last occurrence.
///
/// # Errors
/// The same as for [`parse`].
pub fn parse_end(text: &str, now: Timestamp, zone: &TimeZone) -> Result<Timestamp, String> {
    let moment =
        jiff::Timestamp::from_millisecond(now.as_millis().cast_signed()).unwrap_or_default();
    let today = zone.to_datetime(moment).date();
    let days =
        [Some(today), today.yesterday().ok()].into_iter().flatten().filter(|_| text.contains(':'));
    let mut times = days.filter_map(|day| parse(&format!("{day} {text:0>5}"), now, zone).ok());
    let begin = times.find(|it| *it <= now).map_or_else(|| parse(text, now, zone), Ok)?;
    let clock = text.rsplit(['T', ' ']).next().and_then(|it| it.split(['+', '-']).next());
    let rest_ms = match clock.unwrap_or_default().matches(':').count() {
        0 if text.parse::<jiff::civil::Date>().is_ok() && text.len() == 10 => {
            return parse(&format!("{text} 23:59:59.999"), now, zone);
        }
        1 => 59_999,
        2 if !text.contains('.') => 999,
        _ => 0,
    };
    Ok(Timestamp::from_millis(begin.as_millis() + rest_ms))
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
    fn the_end_of_a_time_of_day_is_in_the_past() {
        // 17:00 in Tokyo.
        let (now, zone) =
            (Timestamp::from_millis(1_800_000_000_000), TimeZone::get("Asia/Tokyo").unwrap());
        for (text, want) in [
            ("14:00", "2027-01-15T05:00:59.999Z"),
            ("9:30", "2027-01-15T00:30:59.999Z"),
            ("18:00:05", "2027-01-14T09:00:05.999Z"),
            ("2027-01-02", "2027-01-02T14:59:59.999Z"),
            ("2027-01-02T03:04+01:00", "2027-01-02T02:04:59.999Z"),
            ("10m", "2027-01-15T07:50:00.000Z"),
        ] {
            assert_eq!(parse_end(text, now, &zone).unwrap().to_string(), want);
        }
        assert!(parse_end("25:00", now, &zone).is_err());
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
