//! Files with variables, like `.env`, as Docker Compose reads them: with quotes, escapes, comments, and variables
//! in values.

use super::budget::Budget;
use super::diagnostic::{Notes, Place};
use super::variables::replace;
use crate::byte_order_mark;

/// A function that looks up the value of a variable.
pub(super) type Values<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The warning about unset variables. It names the value's own variable, as the unset name may be part of a
/// password.
const SHORTENED: &str = "`$NAME` is left out of these values, because NAME is not set; put a value \
    in single quotes to keep its `$`";

/// The variables of a file, in file order. A name without `=` takes its value from `values`. A value may refer to
/// variables that are defined on earlier lines. `notes` gets a warning for a value that refers to an unset one.
///
/// # Errors
/// The number of the invalid line, and the reason.
pub(super) fn parse(
    (text, file): (&str, &Place),
    values: Values<'_>,
    budget: &Budget,
    notes: &mut Notes,
) -> Result<Vec<(String, String)>, (usize, String)> {
    byte_order_mark::refuse_within_lines(text)?;
    let mut reader =
        Reader { rest: text, line: 1, values, budget, found: Vec::new(), unset_in: None };
    while reader.statement().map_err(|reason| (reader.line, reason))? {
        if let Some((line, (name, _))) = reader.unset_in.take().zip(reader.found.last()) {
            notes.warn_about(&file.at(line), SHORTENED, name);
        }
        budget.spend(0).map_err(|reason| (reader.line, reason))?;
    }
    Ok(reader.found)
}

/// The variables of a file whose lines are taken literally.
///
/// # Errors
/// The number of the invalid line, and the reason.
pub(super) fn raw(
    text: &str,
    values: Values<'_>,
) -> Result<Vec<(String, String)>, (usize, String)> {
    byte_order_mark::refuse_within_lines(text)?;
    let mut found = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        match line.split_once('=') {
            Some(("", _)) => return Err((index + 1, "a name is missing before =".to_owned())),
            Some((name, value)) => found.push((name.to_owned(), value.to_owned())),
            None => found.extend(values(line).map(|value| (line.to_owned(), value))),
        }
    }
    Ok(found)
}

struct Reader<'a> {
    rest: &'a str,
    /// The line in which the current statement begins.
    line: usize,
    values: Values<'a>,
    budget: &'a Budget,
    found: Vec<(String, String)>,
    /// The line of the last value, if that value refers to an unset variable.
    unset_in: Option<usize>,
}

impl<'a> Reader<'a> {
    /// Reads the next variable; `false` at the end of the file.
    fn statement(&mut self) -> Result<bool, String> {
        loop {
            let start = self.rest.trim_start();
            self.line += self.rest[..self.rest.len() - start.len()].matches('\n').count();
            self.rest = start;
            match start.chars().next() {
                None => return Ok(false),
                Some('#') => self.rest = &start[start.find('\n').unwrap_or(start.len())..],
                Some(_) => break,
            }
        }
        let start = match self.rest.strip_prefix("export") {
            Some(behind) if behind.starts_with([' ', '\t']) => {
                behind.trim_start_matches([' ', '\t'])
            }
            Some(_) | None => self.rest,
        };
        let end = start.find(['=', ':', '\n']).unwrap_or(start.len());
        let name = start[..end].trim_end();
        let is_plain = |c: char| c.is_alphanumeric() || "_.-[]".contains(c);
        if name.is_empty() || !name.chars().all(is_plain) {
            let shown = start.lines().next().unwrap_or_default();
            return Err(format!("\"{}\" is not NAME=VALUE", shown.escape_debug()));
        }
        if start[end..].starts_with(['=', ':']) {
            let behind = start[end + 1..].trim_start_matches([' ', '\t', '\u{a0}']);
            let value = self.value(behind)?;
            self.found.push((name.to_owned(), value));
        } else {
            self.rest = &start[end..];
            let value = (self.values)(name);
            self.found.extend(value.map(|value| (name.to_owned(), value)));
        }
        Ok(true)
    }

    /// Reads the value at the start of `text`, and advances the parser past the value.
    fn value(&mut self, text: &'a str) -> Result<String, String> {
        let Some(quote) = text.chars().next().filter(|c| matches!(c, '"' | '\'')) else {
            let end = text.find('\n').unwrap_or(text.len());
            self.rest = &text[end..];
            let line = &text[..end];
            let value = line.split_once(" #").map_or(line, |(value, _comment)| value);
            return self.replaced(value.trim_end());
        };
        let (inside, behind) =
            quoted(&text[1..], quote).ok_or_else(|| format!("{quote} is not closed"))?;
        let next = behind.trim_start_matches([' ', '\t']);
        if !next.is_empty() && !next.starts_with(['\n', '\r', '#']) {
            return Err(format!("there is text after the closing {quote}"));
        }
        let value = match quote {
            '"' => self.replaced(&unescaped(&inside))?,
            _ => inside,
        };
        self.rest = behind;
        self.line += text[..text.len() - behind.len()].matches('\n').count();
        Ok(value)
    }

    /// Replaces the variables in a value.
    fn replaced(&mut self, text: &str) -> Result<String, String> {
        let above = |name: &str| {
            let own = self.found.iter().rev().find(|(known, _)| known == name);
            (self.values)(name).or_else(|| own.map(|(_, value)| self.budget.copy(value)))
        };
        let replaced = replace(text, &above)?;
        self.unset_in = (!replaced.unset.is_empty()).then_some(self.line);
        Ok(replaced.text)
    }
}

/// Splits `text` at the closing quote, into the quoted text and the rest. The backslash of an escaped quote is
/// dropped.
fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let mut inside = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            c if c == quote => return Some((inside, &text[at + c.len_utf8()..])),
            '\\' => {
                let (_, next) = chars.next()?;
                inside.extend((next != quote).then_some('\\'));
                inside.push(next);
            }
            c => inside.push(c),
        }
    }
    None
}

/// Replaces shell escapes like `\n`. Other backslash sequences are left unchanged.
fn unescaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        match chars.next() {
            Some('n') => out.push('\n'),
            Some('r') => out.push('\r'),
            Some('t') => out.push('\t'),
            Some('\\') => out.push('\\'),
            Some('"') => out.push('"'),
            // The dollar sign is doubled so that it survives the variable substitution that follows.
            Some('$') => out.push_str("$$"),
            other => out.extend(['\\'].into_iter().chain(other)),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, values: Values<'_>) -> Result<Vec<(String, String)>, (usize, String)> {
        super::parse(
            (text, &Place::file(".env")),
            values,
            &Budget::default(),
            &mut Notes::default(),
        )
    }

    fn own(name: &str) -> Option<String> {
        (name == "OWN").then(|| "own".to_owned())
    }

    #[test]
    fn values_have_quotes_escapes_comments_and_variables() {
        let text = concat!(
            "# first\n\nA=1 # c\n",
            r#"B="x $A \n y" # d"#,
            "\n",
            r"C='q $A \n'",
            "\nexport D=  sp ace  \nE: yaml\nOWN\nNONE\nG=a#b\nH=\"multi\nline\"\nI=${B:-z}$$\n",
            r#"J="a\"b\$A""#,
            "\nK=`x`\nL=\nM=$OWN"
        );
        let found = parse(text, &own).expect("is valid");
        let want = [
            ("A", "1"),
            ("B", "x 1 \n y"),
            ("C", r"q $A \n"),
            ("D", "sp ace"),
            ("E", "yaml"),
            ("OWN", "own"),
            ("G", "a#b"),
            ("H", "multi\nline"),
            ("I", "x 1 \n y$"),
            ("J", "a\"b$A"),
            ("K", "`x`"),
            ("L", ""),
            ("M", "own"),
        ];
        let found: Vec<_> = found.iter().map(|(name, value)| (&**name, &**value)).collect();
        assert_eq!(found, want);
    }

    #[test]
    fn mistakes_are_found_with_their_line() {
        for (text, line, said) in [
            ("A=1\n\nB C=2", 3, "\"B C=2\" is not NAME=VALUE"),
            ("A=\"1\n2\"\nB='x", 3, "' is not closed"),
            ("A='x'y", 1, "text after the closing '"),
            ("\n=1", 2, "is not NAME=VALUE"),
            ("A=1\nB=${C:?need C}", 2, "the variable C has no value: need C"),
        ] {
            let (at, reason) = parse(text, &own).expect_err(text);
            assert_eq!(at, line, "{text}");
            assert!(reason.contains(said), "{text}: {reason}");
        }
    }

    #[test]
    fn raw_files_are_taken_as_they_are() {
        let found = raw("# c\nA=\"$OWN\" # d\nOWN\nNONE\n", &own).expect("is valid");
        let want = [("A", "\"$OWN\" # d"), ("OWN", "own")];
        assert_eq!(found, want.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(raw("A=1\n=2", &own).map_err(|(line, _)| line), Err(2));
    }

    #[test]
    fn files_that_were_joined_without_a_newline_are_refused() {
        for text in ["A=1\nB=2\u{feff}C=3", "A=1\n# end\u{feff}C=3"] {
            for read in [parse, raw] {
                let (line, reason) = read(text, &own).expect_err(text);
                assert_eq!((line, reason.contains("byte-order mark")), (2, true), "{reason}");
            }
        }
    }
}
