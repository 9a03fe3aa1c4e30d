//! Values of flags and arguments, in the forms that Docker accepts.

use std::time::Duration;

/// `true` or `false`.
pub(super) fn switch(text: &str) -> Result<bool, String> {
    match text.to_lowercase().as_str() {
        "true" | "1" | "" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(format!("{text:?} is neither true nor false")),
    }
}

/// An unsigned number. `u32::MAX` is refused, because it is not a valid user or group id.
pub(super) fn number(text: &str) -> Result<u32, String> {
    let number = text.parse().ok().filter(|number| *number != u32::MAX);
    number.ok_or_else(|| format!("{text:?} is not a number"))
}

/// A time like `1m30s` or `0.5s`.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    let is_digit = |it: char| it.is_ascii_digit() || it == '.';
    let read = || {
        let (mut rest, mut seconds) = (text, 0.0);
        while !rest.is_empty() && text != "0" {
            let (number, after) = rest.split_at(rest.find(|it| !is_digit(it))?);
            let unit;
            (unit, rest) = after.split_at(after.find(is_digit).unwrap_or(after.len()));
            let units = [("h", 3600.0), ("m", 60.0), ("s", 1.0), ("ms", 1e-3), ("us", 1e-6)];
            let (_, unit) = units.into_iter().find(|(name, _)| *name == unit)?;
            seconds += number.parse::<f64>().ok()? * unit;
        }
        Duration::try_from_secs_f64(seconds).ok()
    };
    read().ok_or_else(|| format!("{text:?} is not a duration: write it like 30s or 1m30s"))
}

/// A number of bytes like `4096` or `64m`.
pub(super) fn size(text: &str) -> Result<u64, String> {
    let read = || {
        let unit = text.trim_start_matches(|it: char| it.is_ascii_digit());
        let number: u64 = text[..text.len() - unit.len()].parse().ok()?;
        let unit = unit.to_lowercase();
        let unit = unit.trim_end_matches('b').trim_end_matches('i');
        let power = ["", "k", "m", "g", "t"].iter().position(|own| *own == unit)?;
        number.checked_mul(1 << (10 * power))
    };
    read().ok_or_else(|| format!("{text:?} is not a size: write it like 64m"))
}

/// Expands a port or port range of `EXPOSE`, like `80/tcp`. A host port before a colon is ignored.
pub(super) fn ports(text: &str) -> Result<Vec<String>, String> {
    let read = || {
        let (range, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let protocol = protocol.to_lowercase();
        let range = range.rsplit(':').next()?;
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
        let is_valid = first <= last && ["tcp", "udp", "sctp"].contains(&protocol.as_str());
        is_valid.then(|| (first..=last).map(|port| format!("{port}/{protocol}")).collect())
    };
    read().ok_or_else(|| format!("{text:?} is not a port: write it like 80, 53/udp or 8000-8010"))
}
