//! Parses amounts: memory like `64m` or `1g` (binary units), and CPUs like `0.5`.

use swarm_model::units::{Bytes, MilliCpu, parse_size, scaled};

/// Parses a size in bytes: a number with `b`, `k`, `m`, `g` or `t`. Spellings like `kb` and `KiB` are also
/// accepted, and so is one space before the unit, as in Docker.
///
/// # Errors
/// The message says what is invalid and how to write a size.
pub fn bytes(text: &str) -> Result<Bytes, String> {
    let hint = || format!("\"{text}\" is not a size: write it like 512k, 64m or 1.5g");
    let size = match text.split_once(' ') {
        Some((number, unit)) if is_unit(number, unit) => parse_size(&format!("{number}{unit}")),
        Some(_) | None => parse_size(text),
    };
    size.ok_or_else(hint)
}

/// Whether a space between `before` and `after` separates a number from its unit.
fn is_unit(before: &str, after: &str) -> bool {
    before.ends_with(|c: char| c.is_ascii_digit()) && after.starts_with(char::is_alphabetic)
}

/// Parses a number of CPUs with up to three decimals.
///
/// # Errors
/// The message says what is invalid and how to write a number of CPUs.
pub fn cpus(text: &str) -> Result<MilliCpu, String> {
    let decimals = text.split_once('.').map_or(0, |(_, decimals)| decimals.len());
    if decimals > 3 {
        return Err(format!("\"{text}\" is finer than a thousandth of a CPU"));
    }
    scaled(text, 1000)
        .map(MilliCpu)
        .ok_or_else(|| format!("\"{text}\" is not a number of CPUs: write it like 0.5 or 2"))
}

/// Formats a number of CPUs without trailing zeros.
pub fn cpus_text(cpus: MilliCpu) -> String {
    let text = cpus.to_string();
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn sizes_are_binary() {
        for (text, want) in [
            ("64m", 64 << 20),
            ("1g", 1 << 30),
            ("1.5g", 3 << 29),
            ("512", 512),
            ("512b", 512),
            ("2K", 2048),
            ("64MiB", 64 << 20),
            ("512 MB", 512 << 20),
            ("0", 0),
        ] {
            assert_eq!(bytes(text), Ok(Bytes(want)), "{text}");
        }
        for text in ["", "m", "-1m", "1x", "1..5g", "99999999t", "1 2g", "1  g", "1 m b"] {
            assert!(bytes(text).is_err(), "{text}");
        }
    }

    #[test]
    fn cpus_are_decimal() {
        for (text, want) in [("0.5", 500), ("2", 2000), ("1.25", 1250), (".001", 1), ("0", 0)] {
            assert_eq!(cpus(text), Ok(MilliCpu(want)), "{text}");
        }
        for text in ["", ".", "-1", "0.0001", "two", "1,5"] {
            assert!(cpus(text).is_err(), "{text}");
        }
        assert_eq!(cpus_text(MilliCpu(500)), "0.5");
        assert_eq!(cpus_text(MilliCpu(2000)), "2");
    }

    proptest! {
        #[test]
        fn no_text_panics(text in ".*") {
            let _either = (bytes(&text), cpus(&text));
        }
    }
}
