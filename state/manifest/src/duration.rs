//! Parses and formats durations like `90s`, `1m30s`, `2h` or `500ms`.

use std::fmt::Write as _;
use std::time::Duration;

use swarm_model::units::{ParseDurationError, parse_duration};
pub use swarm_model::units::{millis, scaled};

/// The units and their lengths in milliseconds, longest first.
const UNITS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];
/// The hint for an invalid text.
const HINT: &str = "write it like 90s, 1m30s, 2h or 500ms";

/// Parses a duration. `0` needs no unit, and each number may have decimals (`1.5h`).
///
/// # Errors
/// The message says what is invalid and how to write a duration.
pub fn parse(text: &str) -> Result<Duration, String> {
    if text.is_empty() {
        return Err(format!("a duration is missing: {HINT}"));
    }
    match parse_duration(text, Duration::from_millis(1)) {
        Ok(span) if span.is_zero() && has_microseconds(text) => {
            Err(format!("\"{text}\" is too short: write 0, or at least 1ms"))
        }
        Ok(span) if u64::try_from(span.as_millis()).is_ok() => Ok(span),
        Ok(_) | Err(ParseDurationError::TooLong) => Err(format!("\"{text}\" is too long")),
        Err(ParseDurationError::Unit) => Err(format!("\"{text}\" is not a duration: {HINT}")),
        Err(ParseDurationError::Number) => {
            Err(format!("\"{text}\" is not a duration or is too long: {HINT}"))
        }
    }
}

/// Whether `text` uses the unit `us` and is not zero. Such a text is refused if it is shorter than 1 ms. Fractions
/// like `0.5ms` are not refused, because released versions accept them as zero.
fn has_microseconds(text: &str) -> bool {
    text.contains("us") && text.contains(|c: char| matches!(c, '1'..='9'))
}

/// Formats a duration exactly, in the form that [`parse`] accepts.
pub fn format(span: Duration) -> String {
    let mut rest = millis(span);
    if rest == 0 {
        return "0s".to_owned();
    }
    let mut text = String::new();
    for (unit, millis) in UNITS {
        if rest >= millis {
            // Writing to a `String` cannot fail.
            let _infallible = write!(text, "{}{unit}", rest / millis);
            rest %= millis;
        }
    }
    text
}

/// Formats a duration roughly in words: `5 seconds`, `About an hour`, `3 days`.
pub fn in_words(span: Duration) -> String {
    let seconds = span.as_secs();
    let (minutes, hours) = (seconds / 60, seconds / 3600);
    match () {
        () if seconds < 1 => "Less than a second".to_owned(),
        () if seconds == 1 => "1 second".to_owned(),
        () if seconds < 60 => format!("{seconds} seconds"),
        () if minutes == 1 => "About a minute".to_owned(),
        () if minutes < 60 => format!("{minutes} minutes"),
        () if hours == 1 => "About an hour".to_owned(),
        () if hours < 48 => format!("{hours} hours"),
        () if hours < 24 * 14 => format!("{} days", hours / 24),
        () if hours < 24 * 90 => format!("{} weeks", hours / 24 / 7),
        () if hours < 24 * 365 * 2 => format!("{} months", hours / 24 / 30),
        () => format!("{} years", hours / 24 / 365),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn durations_read_as_people_write_them() {
        for (text, millis) in [
            ("90s", 90_000),
            ("1m30s", 90_000),
            ("2h", 7_200_000),
            ("500ms", 500),
            ("1.5h", 5_400_000),
            ("0", 0),
            ("0s", 0),
            ("1d", 86_400_000),
            ("2160h", 7_776_000_000),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn texts_that_are_no_durations_are_refused_with_a_hint() {
        for text in ["", "10", "s", "10x", "-1s", "1s-", "1.2.3s", "99999999999999999999h", "1 s"] {
            let error = parse(text).expect_err(text);
            assert!(!error.is_empty(), "{text}");
        }
        assert!(parse("10").expect_err("no unit").contains("1m30s"));
    }

    #[test]
    fn microseconds_do_not_become_zero() {
        assert!(parse("500us").expect_err("too short").contains("at least 1ms"));
        for (text, millis) in [("0us", 0), ("2000us", 2), ("0.5ms", 0)] {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    proptest! {
        #[test]
        fn durations_round_trip(millis in 0u64..10_000_000_000) {
            let span = Duration::from_millis(millis);
            prop_assert_eq!(parse(&format(span)), Ok(span));
        }

        #[test]
        fn no_text_panics(text in ".*") {
            let _either = parse(&text);
        }
    }

    #[test]
    fn ages_read_like_dockers() {
        for (seconds, words) in [
            (0, "Less than a second"),
            (1, "1 second"),
            (59, "59 seconds"),
            (60, "About a minute"),
            (150, "2 minutes"),
            (3600, "About an hour"),
            (86_400, "24 hours"),
            (86_400 * 3, "3 days"),
        ] {
            assert_eq!(in_words(Duration::from_secs(seconds)), words);
        }
    }
}
