//! Quantities with their unit in the type: timestamps, CPU shares, bytes. Also the parsers for durations and
//! sizes.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// A point in time by the wall clock: milliseconds since 1970-01-01 UTC. RFC 3339 in JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(value_type = String))]
pub struct Timestamp(u64);

/// The end of the year 9999.
const LAST_MILLIS: u64 = 253_402_300_799_999;

impl Timestamp {
    /// From milliseconds since the epoch.
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis)
    }

    /// Milliseconds since the epoch.
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// This time plus `span`, saturating at the largest timestamp.
    #[must_use]
    pub fn after(self, span: Duration) -> Self {
        Self(self.0.saturating_add(millis(span)))
    }

    /// Time since `earlier`; zero if `earlier` is in the future.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }

    /// Parses an RFC 3339 text.
    ///
    /// # Errors
    /// When `text` is not a valid time, or is before 1970.
    pub fn parse_rfc3339(text: &str) -> Result<Self, ParseTimestampError> {
        let moment =
            OffsetDateTime::parse(text, &Rfc3339).map_err(|_format| ParseTimestampError)?;
        let millis = moment.unix_timestamp_nanos() / 1_000_000;
        u64::try_from(millis).map(Self).map_err(|_before_epoch| ParseTimestampError)
    }
}

/// Why a text is not a timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a time is written like 2026-01-31T12:00:00Z (RFC 3339)")]
pub struct ParseTimestampError;

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // RFC 3339 ends with the year 9999. A later time, which a peer may send, is printed as the end of that
        // year.
        let nanos = i128::from(self.0.min(LAST_MILLIS)) * 1_000_000;
        let moment =
            OffsetDateTime::from_unix_timestamp_nanos(nanos).map_err(|_range| fmt::Error)?;
        let (year, month, day) = moment.to_calendar_date();
        let (hour, minute, second, milli) = moment.to_hms_milli();
        let [month, day, hour, minute, second] =
            [month.into(), day, hour, minute, second].map(u32::from);
        // Padded numbers in `write!` take several times as long.
        let mut text = *b"0000-00-00T00:00:00.000Z";
        let numbers = [year.unsigned_abs(), month, day, hour, minute, second, milli.into()];
        for (digits, mut number) in text.split_mut(|it| *it != b'0').zip(numbers) {
            for digit in digits.iter_mut().rev() {
                *digit += (number % 10) as u8;
                number /= 10;
            }
        }
        f.write_str(str::from_utf8(&text).map_err(|_ascii| fmt::Error)?)
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() { to.collect_str(self) } else { self.0.serialize(to) }
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if from.is_human_readable() {
            Self::parse_rfc3339(&String::deserialize(from)?).map_err(de::Error::custom)
        } else {
            u64::deserialize(from).map(Self)
        }
    }
}

/// Thousandths of one CPU.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(transparent)]
pub struct MilliCpu(pub u64);

impl fmt::Display for MilliCpu {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}", self.0 / 1000, self.0 % 1000)
    }
}

/// A number of bytes.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(transparent)]
pub struct Bytes(pub u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
        let mut value = self.0;
        let mut rest = 0;
        let mut unit = 0;
        while value >= 1024 && unit + 1 < UNITS.len() {
            rest = value % 1024;
            value /= 1024;
            unit += 1;
        }
        match rest * 10 / 1024 {
            0 => write!(f, "{value}{}", UNITS[unit]),
            tenths => write!(f, "{value}.{tenths}{}", UNITS[unit]),
        }
    }
}

/// `span` in whole milliseconds, at most `u64::MAX`.
pub fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Why a text is not a duration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ParseDurationError {
    /// A unit is missing or unknown.
    #[error("a unit is missing or unknown")]
    Unit,
    /// A number is malformed or too large.
    #[error("a number is malformed or too large")]
    Number,
    /// The sum of the parts is too large.
    #[error("the duration is too long")]
    TooLong,
}

/// Parses a duration like `90s`, `1m30s` or `1.5h`, with the units `d`, `h`, `m`, `s`, `ms` and `us`.
///
/// `0` and the empty text are zero. Each part is rounded down to a multiple of `resolution`.
///
/// # Errors
/// When the text has another form, or the duration is too long.
pub fn parse_duration(text: &str, resolution: Duration) -> Result<Duration, ParseDurationError> {
    let mut total = Duration::ZERO;
    let mut rest = if text == "0" { "" } else { text };
    while !rest.is_empty() {
        let (number, tail) = split_number(rest);
        let letters = tail.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(tail.len());
        let (unit, next) = tail.split_at(letters);
        let unit = match unit {
            "d" => Duration::from_secs(86_400),
            "h" => Duration::from_secs(3600),
            "m" => Duration::from_secs(60),
            "s" => Duration::from_secs(1),
            "ms" => Duration::from_millis(1),
            "us" => Duration::from_micros(1),
            _ => return Err(ParseDurationError::Unit),
        };
        let part = duration_part(number, unit, resolution).ok_or(ParseDurationError::Number)?;
        total = total.checked_add(part).ok_or(ParseDurationError::TooLong)?;
        rest = next;
    }
    Ok(total)
}

/// `number` times `unit`, rounded down to a multiple of `resolution`.
fn duration_part(number: &str, unit: Duration, resolution: Duration) -> Option<Duration> {
    const SECOND: u128 = 1_000_000_000;
    let exact = product(number, unit.as_nanos())?;
    let nanos = exact - exact.checked_rem(resolution.as_nanos()).unwrap_or(0);
    Some(Duration::new(u64::try_from(nanos / SECOND).ok()?, u32::try_from(nanos % SECOND).ok()?))
}

/// Parses a size like `4096`, `64m` or `1.5GiB`. The units `k`, `m`, `g` and `t` are binary.
pub fn parse_size(text: &str) -> Option<Bytes> {
    let (number, unit) = split_number(text);
    let unit = unit.to_lowercase();
    let unit = unit.trim_end_matches('b').trim_end_matches('i');
    let power = ["", "k", "m", "g", "t"].iter().position(|own| *own == unit)?;
    scaled(number, 1 << (10 * power)).map(Bytes)
}

/// Multiplies `number` (digits with at most nine decimals) by `unit` without floating point, and rounds down.
pub fn scaled(number: &str, unit: u64) -> Option<u64> {
    if number.split_once('.').is_some_and(|(_, fraction)| fraction.len() > 9) {
        return None;
    }
    u64::try_from(product(number, unit.into())?).ok()
}

/// Like [`scaled`], but accepts any number of decimals. Only the first eighteen are used.
fn product(number: &str, unit: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let all_digits = whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    if whole.is_empty() && fraction.is_empty() || !all_digits {
        return None;
    }
    let value =
        |digits: &str| if digits.is_empty() { Some(0) } else { digits.parse::<u128>().ok() };
    let fraction = &fraction[..fraction.len().min(18)];
    let scale = 10u128.pow(u32::try_from(fraction.len()).ok()?);
    value(whole)?.checked_mul(unit)?.checked_add(value(fraction)?.checked_mul(unit)? / scale)
}

/// Splits `text` after its leading digits and points.
fn split_number(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn time_stamps_round_trip_through_text(millis in 0u64..253_402_300_799_000) {
            let stamp = Timestamp::from_millis(millis);
            prop_assert_eq!(Timestamp::parse_rfc3339(&stamp.to_string()), Ok(stamp));
        }
    }

    #[test]
    fn quantities_are_printed_with_their_unit() {
        assert_eq!(Bytes(512).to_string(), "512B");
        assert_eq!(Bytes(1536).to_string(), "1.5KiB");
        assert_eq!(Bytes(64 << 20).to_string(), "64MiB");
        assert_eq!(MilliCpu(1500).to_string(), "1.500");
    }

    #[test]
    fn every_time_stamp_has_a_text_that_reads_back() {
        for millis in [0, LAST_MILLIS, LAST_MILLIS + 1, u64::MAX] {
            let text = Timestamp::from_millis(millis).to_string();
            let read = Timestamp::parse_rfc3339(&text).map(Timestamp::as_millis);
            assert_eq!(read, Ok(millis.min(LAST_MILLIS)));
        }
    }

    #[test]
    fn parts_of_a_duration_are_rounded_down_to_the_resolution() {
        for (text, exact, coarse) in [
            ("1d1.5ms", 86_400_001_500, 86_400_001),
            ("500us", 500, 0),
            ("0.5ms0.5ms", 1000, 0),
            ("0.25000000000000000000s", 250_000, 250),
        ] {
            let parse = |resolution| parse_duration(text, resolution);
            assert_eq!(parse(Duration::from_nanos(1)), Ok(Duration::from_micros(exact)), "{text}");
            assert_eq!(
                parse(Duration::from_millis(1)),
                Ok(Duration::from_millis(coarse)),
                "{text}"
            );
        }
    }

    #[test]
    fn time_never_runs_backwards() {
        let (early, late) = (Timestamp::from_millis(5), Timestamp::from_millis(9));
        assert_eq!(late.since(early), Duration::from_millis(4));
        assert_eq!(early.since(late), Duration::ZERO);
    }
}
