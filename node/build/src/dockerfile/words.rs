//! Splits the arguments of an instruction. Quotes and variables stay as they are written.

/// The first word of `text`, and the rest. Whitespace belongs to the word if it is in quotes, is in `${…}`, or
/// follows the character `escape`.
pub(crate) fn first_word(text: &str, escape: char) -> (&str, &str) {
    let text = text.trim_start();
    let (mut quote, mut braces) = (None, 0_usize);
    let mut chars = text.char_indices();
    while let Some((at, next)) = chars.next() {
        match (next, quote) {
            (end, Some(open)) if end == open => quote = None,
            (_, Some('\'')) => {}
            (own, _) if own == escape => drop(chars.next()),
            (_, Some(_)) => {}
            ('"' | '\'', None) => quote = Some(next),
            ('{', None) if text[..at].ends_with('$') => braces += 1,
            ('}', None) => braces = braces.saturating_sub(1),
            (blank, None) if blank.is_whitespace() && braces == 0 => {
                return (&text[..at], text[at..].trim_start());
            }
            _ => {}
        }
    }
    (text, "")
}

/// All words of `text`.
pub(crate) fn words(mut text: &str, escape: char) -> Vec<&str> {
    let mut words = Vec::new();
    while !text.trim_start().is_empty() {
        let (word, rest) = first_word(text, escape);
        words.push(word);
        text = rest;
    }
    words
}

/// Parses the JSON form `["a", "b"]`; `None` for any other form.
pub(crate) fn list(text: &str) -> Option<Vec<String>> {
    serde_json::from_str(text).ok()
}
