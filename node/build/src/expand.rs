//! Expands variables and removes quotes in the words of instructions, by Docker's rules.

use std::iter::Peekable;
use std::str::Chars;

use crate::pattern::matches;

/// Maximum depth of `${a:-${b:-…}}`.
const DEPTH_MAX: usize = 32;
/// Size limit of a result in bytes. Without the limit, a few lines could keep doubling a value until memory runs
/// out.
const RESULT_MAX: usize = 1 << 20;
/// Size limit of a value that is matched against a pattern. The limit is needed because matching takes cubic time.
const MATCHED_MAX: usize = 1024;

/// Expands words with the variables of one instruction.
pub(crate) struct Expander<'a> {
    /// Returns the value of the variable with the given name.
    pub(crate) lookup: &'a dyn Fn(&str) -> Option<&'a str>,
    /// The character that escapes the next character.
    pub(crate) escape: char,
}

type Input<'a> = Peekable<Chars<'a>>;

/// The quoting context of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Quoting {
    Word,
    DoubleQuotes,
    /// Quotes are ordinary characters.
    Heredoc,
}

impl Expander<'_> {
    /// `text` with its variables replaced and its quotes removed.
    pub(crate) fn word(&self, text: &str) -> Result<String, String> {
        Ok(self.until(&mut text.chars().peekable(), &[], Quoting::Word, 0)?.0)
    }

    /// The content of a here-document with its variables replaced.
    pub(crate) fn heredoc(&self, text: &str) -> Result<String, String> {
        Ok(self.until(&mut text.chars().peekable(), &[], Quoting::Heredoc, 0)?.0)
    }

    /// Expands the input up to the first character that is in `ends`. Returns the result and that character.
    fn until(
        &self,
        input: &mut Input<'_>,
        ends: &[char],
        quoting: Quoting,
        depth: usize,
    ) -> Result<(String, Option<char>), String> {
        if depth > DEPTH_MAX {
            return Err(format!("variables are nested more than {DEPTH_MAX} levels deep"));
        }
        let mut out = String::new();
        while let Some(next) = input.next() {
            match (next, quoting) {
                (end, _) if ends.contains(&end) => return Ok((out, Some(end))),
                ('$', _) => out.push_str(&self.variable(input, depth)?),
                (escape, Quoting::Word) if escape == self.escape => out.extend(input.next()),
                (escape, _) if escape == self.escape => {
                    let is_quoted = quoting == Quoting::DoubleQuotes;
                    let is_special =
                        |it: &char| ['$', escape].contains(it) || is_quoted && *it == '"';
                    out.push(input.next_if(is_special).unwrap_or(escape));
                }
                ('\'', Quoting::Word) => loop {
                    match input.next().ok_or("the closing ' is missing")? {
                        '\'' => break,
                        quoted => out.push(quoted),
                    }
                },
                ('"', Quoting::Word) => {
                    out.push_str(&self.until(input, &['"'], Quoting::DoubleQuotes, depth + 1)?.0);
                }
                (other, _) => out.push(other),
            }
            if out.len() > RESULT_MAX {
                return Err("a value is larger than 1 MiB".to_owned());
            }
        }
        match ends.last() {
            Some(end) => Err(format!("the closing {end} is missing")),
            None => Ok((out, None)),
        }
    }

    /// Expands the variable reference after a `$`.
    fn variable(&self, input: &mut Input<'_>, depth: usize) -> Result<String, String> {
        let has_braces = input.next_if_eq(&'{').is_some();
        let is_part = |it: &char| it.is_alphanumeric() || *it == '_';
        let name: String = std::iter::from_fn(|| input.next_if(is_part)).collect();
        let value = (self.lookup)(&name);
        match (has_braces, name.is_empty()) {
            (false, true) => return Ok("$".to_owned()),
            (false, false) => return Ok(value.unwrap_or_default().to_owned()),
            (true, true) => return Err("the name of a variable is missing after ${".to_owned()),
            (true, false) => {}
        }
        let has_colon = input.next_if_eq(&':').is_some();
        let operator = input.next().ok_or("the closing } is missing")?;
        let is_double =
            matches!(operator, '#' | '%' | '/') && input.next_if_eq(&operator).is_some();
        let mut word = |ends: &[char]| self.until(input, ends, Quoting::Word, depth + 1);
        let set = value.filter(|value| !has_colon || !value.is_empty());
        let value = value.unwrap_or_default();
        match operator {
            '}' if !has_colon => Ok(value.to_owned()),
            '-' => word(&['}']).map(|(default, _)| set.map_or(default, str::to_owned)),
            '+' => word(&['}']).map(|(other, _)| set.map(|_| other).unwrap_or_default()),
            '?' => match (set, word(&['}'])?.0) {
                (Some(value), _) => Ok(value.to_owned()),
                (None, why) if why.is_empty() => {
                    Err(format!("{name} needs a value: use --build-arg {name}=…"))
                }
                (None, why) => Err(format!("{name}: {why}")),
            },
            '#' | '%' | '/' if value.len() > MATCHED_MAX => {
                Err(format!("{name} is too long for a pattern: over {MATCHED_MAX} bytes"))
            }
            '#' | '%' if !has_colon => {
                Ok(trim(value, &word(&['}'])?.0, operator == '#', is_double).to_owned())
            }
            '/' if !has_colon => {
                let (pattern, end) = word(&['/', '}'])?;
                let new = if end == Some('/') { word(&['}'])?.0 } else { String::new() };
                Ok(replace(value, &pattern, &new, is_double))
            }
            other => Err(format!(
                "${{{name}{}{other}…}} is not known: use :-, -, :+, +, :?, ?, #, % or /",
                if has_colon { ":" } else { "" }
            )),
        }
    }
}

/// The offsets between the characters of `text`, including both ends.
fn char_boundaries(text: &str) -> impl DoubleEndedIterator<Item = usize> {
    text.char_indices().map(|(at, _)| at).chain([text.len()])
}

/// Removes the shortest or longest prefix or suffix of `value` that matches `pattern`.
fn trim<'a>(value: &'a str, pattern: &str, is_start: bool, is_longest: bool) -> &'a str {
    let parts =
        |at| if is_start { (&value[..at], &value[at..]) } else { (&value[at..], &value[..at]) };
    let mut found = char_boundaries(value).map(parts).filter(|(cut, _)| matches(pattern, cut));
    let found = if is_start == is_longest { found.next_back() } else { found.next() };
    found.map_or(value, |(_, rest)| rest)
}

/// Replaces the first match of `pattern` in `value`, or all matches. Matching is greedy.
fn replace(value: &str, pattern: &str, new: &str, is_all: bool) -> String {
    let (mut out, mut rest) = (String::new(), value);
    while let Some(first) = rest.chars().next().filter(|_| out.len() <= RESULT_MAX) {
        let end = char_boundaries(rest).rfind(|end| *end > 0 && matches(pattern, &rest[..*end]));
        out.push_str(if end.is_some() { new } else { &rest[..first.len_utf8()] });
        rest = &rest[end.unwrap_or(first.len_utf8())..];
        if end.is_some() && !is_all {
            break;
        }
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lookup(name: &str) -> Option<&'static str> {
        let all = [("A", "a b"), ("EMPTY", ""), ("V", "v1.2.3"), ("Q", "'$A'")];
        all.into_iter().find(|(own, _)| *own == name).map(|(_, value)| value)
    }

    const EXPANDER: Expander<'static> = Expander { lookup: &lookup, escape: '\\' };

    #[test]
    fn words_are_expanded_as_by_docker() {
        for (text, expected) in [
            ("$A/${A}x$NONE.$", "a b/a bx.$"),
            (r#"'$A' "$A" \$A "\$A \" \n" a\ b"#, r#"$A a b $A $A " \n a b"#),
            ("${EMPTY:-d} ${EMPTY-d} ${NONE-${V}}", "d  v1.2.3"),
            ("${EMPTY:+x},${EMPTY+x},${A:+'}'},${NONE+x}", ",x,},"),
            ("${V#v} ${V#*.} ${V##*.} ${V%.*} ${V%%.*} ${V#x}", "1.2.3 2.3 3 v1.2 v1 v1.2.3"),
            ("${V/./_} ${V//./_} ${V//.} ${V/1*/x}", "v1_2.3 v1_2_3 v123 vx"),
            ("$Q ${EMPTY?}", "'$A' "),
        ] {
            assert_eq!(EXPANDER.word(text).as_deref(), Ok(expected), "{text}");
        }
        assert_eq!(EXPANDER.heredoc("'$V' \"\\$V\" \\n\n").unwrap(), "'v1.2.3' \"$V\" \\n\n");
    }

    #[test]
    fn mistakes_are_named() {
        for (text, expected) in [
            ("${A", "closing }"),
            ("\"a", "closing \""),
            ("it's", "closing '"),
            ("${}", "name of a variable"),
            ("${A:1}", "${A:1…} is not known"),
            ("${NONE:?set it}", "NONE: set it"),
            ("${EMPTY:?}", "--build-arg EMPTY="),
            (&"${X:-".repeat(5000), "levels deep"),
        ] {
            let error = EXPANDER.word(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
