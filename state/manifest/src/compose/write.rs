//! Writes the content of Compose files as YAML.

use super::item::{Item, Value};

/// Words that need quotes, because some or all versions of YAML would otherwise parse them as a bool or null.
const SPECIAL: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
/// Punctuation that is safe in an unquoted string.
const PLAIN: &str = "_./:=@%+-";

/// The text of a whole file. Set `escapes` if all variables have already been replaced. Dollar signs are then
/// doubled, so that they stay literal when the file is read again.
pub(super) fn yaml(item: &Item, escapes: bool) -> String {
    let mut writer = Writer { out: String::new(), escapes };
    writer.value(item, 0);
    writer.out.trim_start().to_owned()
}

struct Writer {
    out: String,
    escapes: bool,
}

impl Writer {
    /// Writes a value after its key or dash. `depth` is the indentation of the value's content.
    fn value(&mut self, item: &Item, depth: usize) {
        match &item.value {
            Value::Nothing => self.out.push('\n'),
            Value::Word(word) if is_bare(word) => {
                self.out.push(' ');
                self.out.push_str(word);
                self.out.push('\n');
            }
            Value::Word(text) | Value::Text(text) => {
                let text = if self.escapes { text.replace('$', "$$") } else { text.clone() };
                self.out.push(' ');
                self.out.push_str(&quoted(&text));
                self.out.push('\n');
            }
            Value::List(items) if items.is_empty() => self.out.push_str(" []\n"),
            Value::Fields(fields) if fields.is_empty() => self.out.push_str(" {}\n"),
            Value::List(items) => {
                self.out.push('\n');
                for item in items {
                    self.indent(depth);
                    self.out.push('-');
                    self.inner(item, depth);
                }
            }
            Value::Fields(fields) => {
                self.out.push('\n');
                for field in fields {
                    self.indent(depth);
                    self.out.push_str(&quoted(&field.name));
                    self.out.push(':');
                    self.value(&field.item, depth + 1);
                }
            }
            Value::Marked(_, inner) => self.value(inner, depth),
        }
    }

    /// Writes an item of a list. The first key of an object goes on the same line as the dash.
    fn inner(&mut self, item: &Item, depth: usize) {
        let start = self.out.len();
        self.value(item, depth + 1);
        let written = self.out.split_off(start);
        match (&item.value, written.strip_prefix('\n')) {
            (Value::Fields(_) | Value::List(_), Some(rest)) => {
                self.out.push(' ');
                self.out.push_str(rest.trim_start());
            }
            _ => self.out.push_str(&written),
        }
    }

    fn indent(&mut self, depth: usize) {
        self.out.push_str(&"  ".repeat(depth));
    }
}

/// Quotes a string if necessary.
fn quoted(text: &str) -> String {
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || PLAIN.contains(c))
        && !text.ends_with(':')
        && !SPECIAL.contains(&text.to_lowercase().as_str());
    if is_plain {
        return text.to_owned();
    }
    // A JSON string is also a valid YAML string, except for characters that YAML does not allow unescaped.
    let mut out = String::new();
    for c in serde_json::Value::from(text).to_string().chars() {
        match is_active(c) {
            true => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => out.push(c),
        }
    }
    out
}

/// Whether a scalar that had no quotes still reads back as itself without them. It may have been changed since, as
/// a path is, and a tag like `!!int` makes any text such a scalar.
fn is_bare(word: &str) -> bool {
    let start = word.strip_prefix('-').unwrap_or(word);
    start.starts_with(|c: char| c.is_alphanumeric() || "/._+-".contains(c))
        && !word.contains(|c: char| c == '$' || is_active(c))
        && !word.contains(": ")
        && !word.contains(" #")
        && !word.ends_with([':', ' '])
}

/// Whether `c` ends a line in some version of YAML, or must not appear in a YAML file.
fn is_active(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}
