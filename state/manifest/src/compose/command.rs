//! Commands of Compose files: a list of words, or a string that is split into words. No shell is started.

use swarm_model::template::literal;

use super::diagnostic::{Fault, Notes};
use super::item::{Item, Value};
use crate::words;

/// The shell operators. Docker Compose truncates a command in string form at the first of these operators.
const OPERATORS: [char; 5] = [';', '&', '|', '<', '>'];

/// The words of a command.
///
/// # Errors
/// When a list item is not a string, or a quote is not closed.
pub(super) fn words(item: &Item, notes: &mut Notes) -> Result<Vec<String>, Fault> {
    let words = match &item.value {
        Value::List(_) => item.texts()?,
        _ => {
            let text = item.text()?;
            let end = operator(text).unwrap_or(text.len());
            if let Some(sign) = text[end..].chars().next() {
                let reason = format!(
                    "the command ends before {sign}, as in Docker Compose, because there is no shell: write \
                     sh -c '…' to use one"
                );
                notes.warn(&item.place, reason);
            }
            words::split(&text[..end]).map_err(|reason| item.fault(reason))?
        }
    };
    Ok(words.iter().map(|word| literal(word)).collect())
}

/// The position of the first shell operator outside quotes.
fn operator(text: &str) -> Option<usize> {
    let (mut quote, mut is_escaped) = (None, false);
    text.char_indices().find_map(|(at, c)| {
        match (quote, c) {
            _ if is_escaped => is_escaped = false,
            (Some('\''), '\'') | (Some('"'), '"') => quote = None,
            (Some('\''), _) => {}
            (_, '\\') => is_escaped = true,
            (None, '\'' | '"') => quote = Some(c),
            (None, _) if OPERATORS.contains(&c) => return Some(at),
            _ => {}
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use super::super::diagnostic::Place;
    use super::*;

    #[test]
    fn a_text_is_split_like_in_docker_compose() {
        for (text, want, warnings) in [
            ("npm start", vec!["npm", "start"], 0),
            ("sh -c 'a; b' \"c & d\" e\\;f", vec!["sh", "-c", "a; b", "c & d", "e;f"], 0),
            ("npm install && npm start", vec!["npm", "install"], 1),
            ("", vec![], 0),
        ] {
            let mut notes = Notes::default();
            let item = Item::written(&Place::file("a"), text);
            assert_eq!(words(&item, &mut notes), Ok(want.into_iter().map(Into::into).collect()));
            assert_eq!(notes.warnings.len(), warnings, "{text}");
        }
    }
}
