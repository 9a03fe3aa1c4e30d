//! The value of `--chmod`: octal, or symbolic like `u+x,go=rX`.

/// A change of permission bits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Mode(String);

impl Mode {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let known = changed(text, 0, false).map(|_| Self(text.to_owned()));
        known.ok_or_else(|| format!("{text:?} is not a mode: write it like 755 or u+x,go=rX"))
    }

    /// The new bits of a file that has the bits `old`.
    pub(crate) fn apply(&self, old: u32, is_directory: bool) -> u32 {
        changed(&self.0, old, is_directory).unwrap_or(old)
    }
}

/// Parses permission bits that are written in octal.
pub(super) fn octal(text: &str) -> Option<u32> {
    u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o7777 && !text.starts_with('+'))
}

fn changed(text: &str, mut mode: u32, is_directory: bool) -> Option<u32> {
    if let Some(mode) = octal(text) {
        return Some(mode);
    }
    for clause in text.split(',') {
        let (who, change) = clause.split_at(clause.find(['+', '-', '='])?);
        let mask = |who| match who {
            'u' => Some(0o4700),
            'g' => Some(0o2070),
            'o' => Some(0o1007),
            'a' => Some(0o7777),
            _ => None,
        };
        let who = if who.is_empty() { "a" } else { who };
        let mask = who.chars().try_fold(0, |all, who| Some(all | mask(who)?))?;
        let bits = |right| match right {
            'r' => Some(0o444),
            'w' => Some(0o222),
            'x' => Some(0o111),
            'X' => Some(if is_directory || mode & 0o111 != 0 { 0o111 } else { 0 }),
            's' => Some(0o6000),
            't' => Some(0o1000),
            _ => None,
        };
        let bits = mask & change[1..].chars().try_fold(0, |all, right| Some(all | bits(right)?))?;
        mode = match &change[..1] {
            "+" => mode | bits,
            "-" => mode & !bits,
            _ => mode & !mask | bits,
        };
    }
    Some(mode)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_change_as_by_chmod() {
        for (text, old, is_directory, new) in [
            ("0440", 0o755, false, 0o440),
            ("+x", 0o644, false, 0o755),
            ("u=rwX,go=rX", 0o600, false, 0o644),
            ("u=rwX,go=rX", 0o600, true, 0o755),
            ("go-rwx,u+s", 0o755, false, 0o4700),
        ] {
            assert_eq!(Mode::parse(text).unwrap().apply(old, is_directory), new, "{text}");
        }
        for text in ["", "999", "17777", "z+x", "u+q", "rw"] {
            assert!(Mode::parse(text).is_err(), "{text}");
        }
    }
}
