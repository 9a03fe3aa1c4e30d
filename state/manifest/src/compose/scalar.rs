//! Unquoted numbers and bools in places where Compose files expect strings.
//!
//! Docker Compose first parses such a scalar and then converts the value to a string: `1.10` becomes `1.1`. This
//! module does the same, so that a file means the same here as in Docker Compose.

use super::diagnostic::{Fault, Notes};
use super::item::{Item, Value};

/// The text of a scalar, as Docker Compose converts it. Warns if the converted text differs from the text in the
/// file.
///
/// # Errors
/// When the item is a list or an object.
pub(super) fn text(item: &Item, notes: &mut Notes) -> Result<String, Fault> {
    let written = item.text()?;
    let Value::Word(word) = &item.value else { return Ok(written.to_owned()) };
    let Some(value) = value(word).filter(|value| value != word) else { return Ok(word.clone()) };
    if !value.eq_ignore_ascii_case(word) {
        let reason = format!(
            "without quotes, {word} is a number and becomes \"{value}\", as in Docker Compose: write \
             \"{word}\" to keep the text"
        );
        notes.warn(&item.place, reason);
    }
    Ok(value)
}

/// The value of a number or bool as Go formats it; `None` for a string.
fn value(word: &str) -> Option<String> {
    if let "true" | "True" | "TRUE" | "false" | "False" | "FALSE" = word {
        return Some(word.to_lowercase());
    }
    let plain = word.replace('_', "");
    if !plain.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '+' | '-' | '.')) {
        return None;
    }
    integer(&plain).or_else(|| float(&plain))
}

/// An integer. A leading zero means octal.
fn integer(text: &str) -> Option<String> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', b'o' | b'O', ..] => (8, &digits[2..]),
        [b'0', b'b' | b'B', ..] => (2, &digits[2..]),
        [b'0', _, ..] => (8, &digits[1..]),
        _ => (10, digits),
    };
    if digits.starts_with(['+', '-']) {
        return None;
    }
    let number = u64::from_str_radix(digits, radix).ok()?;
    Some(if number == 0 { "0".to_owned() } else { format!("{sign}{number}") })
}

/// A floating-point number: a number with a decimal point or an exponent, or a number that is too large for an
/// integer.
fn float(text: &str) -> Option<String> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let is_plain = |c: char| c.is_ascii_digit() || matches!(c, '.' | 'e' | 'E' | '+' | '-');
    if !unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.')
        || !unsigned.chars().all(is_plain)
    {
        return None;
    }
    let number: f64 = text.parse().ok().filter(|number: &f64| number.is_finite())?;
    let scientific = format!("{number:e}");
    let (digits, exponent) = scientific.split_once('e')?;
    let exponent: i32 = exponent.parse().ok()?;
    if number == 0.0 || (-4..6).contains(&exponent) {
        return Some(number.to_string());
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    Some(format!("{digits}e{sign}{:02}", exponent.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_docker_compose_does() {
        for (word, want) in [
            ("1.10", Some("1.1")),
            ("0123", Some("83")),
            ("0x10", Some("16")),
            ("-0x1F", Some("-31")),
            ("0b11", Some("3")),
            ("0o17", Some("15")),
            ("0o8", None),
            ("08", Some("8")),
            ("00", Some("0")),
            ("-0", Some("0")),
            ("+5", Some("5")),
            ("1e3", Some("1000")),
            ("1.0e+2", Some("100")),
            ("1000000.0", Some("1e+06")),
            ("1234567.8", Some("1.2345678e+06")),
            ("123456.7", Some("123456.7")),
            ("0.0001", Some("0.0001")),
            ("0.00001234", Some("1.234e-05")),
            ("-1.50", Some("-1.5")),
            (".5", Some("0.5")),
            ("1_0.5", Some("10.5")),
            ("12345678901234567890", Some("12345678901234567890")),
            ("99999999999999999999999", Some("1e+23")),
            ("1e400", None),
            ("True", Some("true")),
            ("yes", None),
            ("off", None),
            ("12:30:45", None),
            ("2026-12-22", None),
            ("0.1.2", None),
            ("1h", None),
            ("-", None),
            ("e3", None),
            ("inf", None),
        ] {
            assert_eq!(value(word).as_deref(), want, "{word}");
        }
    }
}
