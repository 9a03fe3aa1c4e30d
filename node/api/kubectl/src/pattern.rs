//! Regular expressions in the syntax of Go, as schemas and rules in CEL have them. Unicode classes are missing.

use regex_lite::{Regex, RegexBuilder};

const COMPILED_BYTES_MIN: usize = 4 << 10;
const COMPILED_BYTES_MAX: usize = 1 << 20;
/// A state takes about 40 bytes, and a limit is on average a few times the real size.
const BYTES_PER_STATE: usize = 128;

/// A compiled expression. A search takes time in proportion to the length of the text.
#[derive(Debug)]
pub(crate) struct Pattern {
    regex: Regex,
    /// An estimate. With counts, as in `(a{99}){99}`, a short expression has many states.
    states: usize,
}

impl Pattern {
    /// Compiles an expression.
    ///
    /// # Errors
    /// Why the expression is invalid or [unsupported](Self::is_unsupported).
    pub(crate) fn new(source: &str) -> Result<Self, String> {
        let (text, mut limit, mut states) = (escaped(source), COMPILED_BYTES_MIN, source.len());
        // The library reveals the compiled size only through its limit.
        loop {
            match RegexBuilder::new(&text).size_limit(limit).build() {
                Ok(regex) => return Ok(Self { regex, states }),
                Err(error) if limit >= COMPILED_BYTES_MAX => return Err(error.to_string()),
                Err(_) => limit *= 4,
            }
            states = states.max(limit / BYTES_PER_STATE);
        }
    }

    /// The work for a search in `text`, which cannot be interrupted.
    pub(crate) fn cost(&self, text: &str) -> usize {
        text.len().saturating_mul(self.states)
    }

    /// Whether an expression has parts that only Go knows.
    pub(crate) fn is_unsupported(source: &str) -> bool {
        [r"\p", r"\P", r"\Q", r"\0"].iter().any(|it| source.contains(it))
    }

    pub(crate) fn is_match(&self, text: &str) -> bool {
        self.regex.is_match(text)
    }
}

/// Escapes the characters that Go takes literally, but Rust does not.
fn escaped(source: &str) -> String {
    let (mut out, mut rest) = (String::new(), source);
    while let Some(next) = rest.chars().next() {
        let is_count = || {
            let after = rest[1..].trim_start_matches(|c: char| c.is_ascii_digit() || c == ',');
            rest[1..].starts_with(|c: char| c.is_ascii_digit()) && after.starts_with('}')
        };
        if next == '[' {
            class(&mut rest, &mut out);
        } else {
            let special = if next == '{' && !is_count() { "{" } else { "" };
            atom(&mut rest, &mut out, special);
        }
    }
    out
}

/// Moves a class like `[a-z]` from `rest` to `out`.
fn class(rest: &mut &str, out: &mut String) {
    const SPECIAL: &str = "[]&~-";
    atom(rest, out, "");
    if rest.starts_with('^') {
        atom(rest, out, "");
    }
    while !rest.is_empty() {
        let is_set =
            [r"\d", r"\D", r"\s", r"\S", r"\w", r"\W"].iter().any(|it| rest.starts_with(it));
        let named = rest.strip_prefix("[:").map(|it| it.trim_start_matches(char::is_alphabetic));
        if let Some(after) = named.and_then(|it| it.strip_prefix(":]")) {
            out.push_str(&rest[..rest.len() - after.len()]);
            *rest = after;
        } else {
            atom(rest, out, SPECIAL);
            if !is_set && rest.starts_with('-') && !rest.starts_with("-]") {
                atom(rest, out, "");
                atom(rest, out, SPECIAL);
            }
        }
        if rest.starts_with(']') {
            return atom(rest, out, "");
        }
    }
}

/// Moves one character or escape sequence from `rest` to `out`, and escapes it if it is one of `special`.
fn atom(rest: &mut &str, out: &mut String, special: &str) {
    let mut chars = rest.chars();
    match chars.next() {
        Some('\\') if rest[1..].starts_with(['<', '>']) => out.extend(chars.next()),
        Some('\\') => {
            out.push('\\');
            out.extend(chars.by_ref().take(if rest[1..].starts_with('x') { 3 } else { 1 }));
        }
        Some(other) if special.contains(other) => out.extend(['\\', other]),
        other => out.extend(other),
    }
    *rest = chars.as_str();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_add_to_the_cost_of_a_search() {
        let cost = |source| Pattern::new(source).unwrap().cost("a");
        assert_eq!(cost("^[a-z]+$"), 8);
        assert!(cost("(a{99}){99}b") > 2000);
    }

    #[test]
    fn characters_are_literal_where_go_takes_them_literally() {
        for (source, good, bad) in [
            (r"^[\w-.]+$", "a-.", "a+"),
            (r"^[^[&&]{2}$", "ab", "a["),
            (r"^{{a}}\<$", "{{a}}<", "a"),
            (r"^[]a-c[:digit:]+--]+$", "]b1,", "d"),
            (r"^[\x20-\x{7e}]$", "~", "ä"),
        ] {
            let pattern = Pattern::new(source).unwrap();
            assert!(pattern.is_match(good) && !pattern.is_match(bad), "{source}");
        }
        assert!(["(", "[", "[a-", "\\", "(?=a)"].iter().all(|it| Pattern::new(it).is_err()));
    }
}
