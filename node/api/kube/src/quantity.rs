//! Quantities of Kubernetes, like `250m`, `1.5Gi` or `1e6`.

const BINARY: [&str; 6] = ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];
/// The suffixes for 10^-9, 10^-6 and so on.
const DECIMAL: [&str; 10] = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];

/// A quantity in thousandths, rounded up; `None` if `text` is negative, too large or not a quantity.
pub fn thousandths(text: &str) -> Option<u128> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, suffix) = text.split_at(end);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let mut value: u128 = format!("{whole}{fraction}").parse().ok()?;
    let mut exponent = 3 - i32::try_from(fraction.len()).ok()?;
    if let Some((_, power)) = BINARY.iter().zip(1..).find(|(it, _)| **it == suffix) {
        value = value.checked_mul(1024_u128.pow(power))?;
    } else if let Some((_, power)) = DECIMAL.iter().zip(-3..).find(|(it, _)| **it == suffix) {
        exponent += 3 * power;
    } else {
        exponent = exponent.checked_add(suffix.strip_prefix(['e', 'E'])?.parse().ok()?)?;
    }
    let factor = 10_u128.checked_pow(exponent.unsigned_abs())?;
    if exponent < 0 { Some(value.div_ceil(factor)) } else { value.checked_mul(factor) }
}

/// A quantity in whole units, rounded up.
pub(crate) fn units(text: &str) -> Option<u64> {
    u64::try_from(thousandths(text)?.div_ceil(1000)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_are_exact() {
        for (text, want) in [("250m", 250), ("0.5", 500), (".1", 100), ("2", 2000), ("100u", 1)] {
            assert_eq!(thousandths(text), Some(want), "{text}");
        }
        for (text, want) in [("1.5Gi", 3 << 29), ("128M", 128_000_000), ("129e6", 129_000_000)] {
            assert_eq!(units(text), Some(want), "{text}");
        }
        for text in ["", "-1", "1GB", "1 Gi", "1.2.3", "Mi", "1e99", "1e2147483647", "99999Ei"] {
            assert_eq!(units(text), None, "{text}");
        }
    }
}
