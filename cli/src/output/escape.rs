//! Escapes untrusted text for a terminal: labels, names, errors and output of tasks.
//!
//! Characters that move the cursor, change colours or reverse the direction of text are printed as escapes, like
//! `\n` or `\u{1b}`. This module does not know whether the output goes to a user or to a program, so the caller
//! decides what to escape.

/// The sequence that resets colours at the end of a line.
const RESET: &str = "\u{1b}[0m";

/// Whether `c` controls the terminal or changes the direction of text.
fn is_active(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

fn escaped(text: &str, keeps: impl Fn(char) -> bool) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if is_active(c) && !keeps(c) {
            out.extend(c.escape_default());
        } else {
            out.push(c);
        }
    }
    out
}

/// Escapes `text`, including line breaks and tabs.
pub(crate) fn one_line(text: &str) -> String {
    escaped(text, |_| false)
}

/// Escapes `text`, but keeps line breaks and tabs.
pub(crate) fn lines(text: &str) -> String {
    escaped(text, |c| matches!(c, '\n' | '\t'))
}

/// Escapes JSON without changing its values. Characters that JSON allows but that could control the terminal are
/// replaced by JSON escapes.
pub(crate) fn json(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        // Control characters below 0x7f are kept. JSON strings cannot contain them unescaped, so any that appear
        // here are line breaks between values.
        if c >= '\u{7f}' && is_active(c) {
            out.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            out.push(c);
        }
    }
    out
}

/// Escapes a line from a task. Tabs and colours are kept, and colours are reset at the end of the line.
pub(crate) fn log_line(text: &str) -> String {
    let mut rest = text.strip_suffix('\r').unwrap_or(text);
    let mut out = String::with_capacity(text.len());
    let mut is_coloured = false;
    while let Some(at) = rest.find('\u{1b}') {
        out.push_str(&escaped(&rest[..at], |c| c == '\t'));
        let length = colour(&rest[at..]);
        is_coloured |= length.is_some();
        let (code, tail) = rest[at..].split_at(length.unwrap_or(1));
        match length {
            Some(_) => out.push_str(code),
            None => out.push_str(&one_line(code)),
        }
        rest = tail;
    }
    out.push_str(&escaped(rest, |c| c == '\t'));
    out.push_str(if is_coloured { RESET } else { "" });
    out
}

/// The length of the escape sequence at the start of `text`, if it only sets colours (SGR).
fn colour(text: &str) -> Option<usize> {
    let numbers = text.strip_prefix("\u{1b}[")?;
    let end = numbers.find(|c: char| !c.is_ascii_digit() && c != ';' && c != ':')?;
    numbers[end..].starts_with('m').then_some(end + 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_text_stays_on_one_line_and_does_not_control_the_terminal() {
        let text = "a\u{1b}[2Jb\u{9b}c\rd\n\tgrößer \u{202e}gnp.exe 漢字 👩\u{200d}🚀";
        let safe = "a\\u{1b}[2Jb\\u{9b}c\\rd\\n\\tgrößer \\u{202e}gnp.exe 漢字 👩\u{200d}🚀";
        assert_eq!(one_line(text), safe);
        assert_eq!(lines("a\n\tb\rc"), "a\n\tb\\rc");
        assert_eq!(one_line(r"C:\new"), r"C:\new", "a backslash is not escaped");
    }

    #[test]
    fn json_keeps_its_values() {
        let value = serde_json::json!({"a\u{9b}": "x\u{1b}[2J\u{7f}\u{202e}\n größer"});
        for text in [value.to_string(), format!("{value:#}")] {
            let safe = json(&text);
            assert!(safe.chars().all(|c| c == '\n' || !is_active(c)), "{safe:?}");
            assert_eq!(serde_json::from_str::<serde_json::Value>(&safe).expect("is json"), value);
        }
    }

    #[test]
    fn lines_of_tasks_keep_their_colours_and_nothing_else() {
        for (line, want) in [
            ("plain\ttext", "plain\ttext"),
            ("windows\r", "windows"),
            ("10%\r20%", "10%\\r20%"),
            ("\u{1b}[1;31merror\u{1b}[0m!", "\u{1b}[1;31merror\u{1b}[0m!\u{1b}[0m"),
            ("\u{1b}[2J\u{1b}]0;title\u{7}", "\\u{1b}[2J\\u{1b}]0;title\\u{7}"),
            ("cut \u{1b}[3", "cut \\u{1b}[3"),
        ] {
            assert_eq!(log_line(line), want);
        }
    }
}
