//! The formats of texts in schemas. As in Kubernetes, every text has an unknown format.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use base64::Engine as _;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Whether `text` has a format.
pub(crate) fn accepts(format: &str, text: &str) -> bool {
    let is_hex = |it: &str, length| it.len() == length && it.bytes().all(|c| c.is_ascii_hexdigit());
    match format {
        "date-time" | "datetime" => instant(text).is_some(),
        "date" => date(text).is_some(),
        "duration" => duration(text).is_some(),
        "byte" => base64::engine::general_purpose::STANDARD.decode(text).is_ok(),
        "ipv4" => text.parse::<Ipv4Addr>().is_ok(),
        "ipv6" => text.parse::<Ipv6Addr>().is_ok(),
        "cidr" => text.split_once('/').is_some_and(|(address, bits)| {
            let both = address.parse::<IpAddr>().ok().zip(bits.parse::<u8>().ok());
            both.is_some_and(|(address, bits)| bits <= if address.is_ipv4() { 32 } else { 128 })
        }),
        "mac" => [12, 16, 40].into_iter().any(|it| is_hex(&text.replace([':', '-', '.'], ""), it)),
        "uuid" | "uuid3" | "uuid4" | "uuid5" => is_hex(&text.replace('-', ""), 32),
        "hostname" => is_subdomain(&text.to_lowercase()),
        "k8s-long-name" => is_subdomain(text),
        "k8s-short-name" => is_label(text),
        "email" => text.split_once('@').is_some_and(|it| !it.0.is_empty() && !it.1.is_empty()),
        "uri" => {
            text.starts_with('/') || text.starts_with(char::is_alphabetic) && text.contains(':')
        }
        _ => true,
    }
}

pub(crate) fn is_label(text: &str) -> bool {
    text.len() <= 63 && !text.contains('.') && is_subdomain(text)
}

pub(crate) fn is_subdomain(text: &str) -> bool {
    text.len() <= 253
        && text.bytes().all(|c| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'))
        && text.split('.').all(|it| !it.is_empty() && it.trim_matches('-') == it)
}

/// The microseconds since 1970 of a time in RFC 3339.
pub(crate) fn instant(text: &str) -> Option<i64> {
    let at = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    // Go reads neither a leap second, nor another separator, nor a small `z`.
    let is_strict =
        text.get(10..11) == Some("T") && text.get(17..19) != Some("60") && !text.ends_with('z');
    is_strict.then(|| at.unix_timestamp() * 1_000_000 + i64::from(at.microsecond()))
}

pub(crate) fn date(text: &str) -> Option<i64> {
    instant(&format!("{text}T00:00:00Z"))
}

/// The microseconds of a duration like `1h30m`.
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
pub(crate) fn duration(text: &str) -> Option<i64> {
    let (mut rest, mut total) = (text.strip_prefix(['-', '+']).unwrap_or(text), 0.0);
    let is_digit = |c: char| c.is_ascii_digit() || c == '.';
    while rest != "0" {
        let (number, after) = rest.split_at(rest.find(|c| !is_digit(c))?);
        let (unit, after) = after.split_at(after.find(is_digit).unwrap_or(after.len()));
        let unit = match unit.trim() {
            "ns" => 1e-3,
            "us" | "µs" => 1.0,
            "ms" => 1e3,
            "s" => 1e6,
            "m" => 60e6,
            "h" => 3_600e6,
            "d" => 86_400e6,
            "w" => 604_800e6,
            _ => return None,
        };
        total += number.parse::<f64>().ok()? * unit;
        if after.is_empty() {
            break;
        }
        rest = after;
    }
    Some(if text.starts_with('-') { -total } else { total } as i64)
}
