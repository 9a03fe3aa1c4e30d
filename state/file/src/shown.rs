//! Untrusted names and texts in messages.

use std::path::Path;

/// Maximum number of characters of external text that a message shows.
const SHOWN_MAX: usize = 300;

/// Formats a path for a terminal: on one line, without control characters.
pub fn plain(path: &Path) -> String {
    let text = path.to_string_lossy();
    let mut all = text.chars();
    let printable = |c: char| if c.is_control() { '?' } else { c };
    let mut shown: String = all.by_ref().take(SHOWN_MAX).map(printable).collect();
    if all.next().is_some() {
        shown.push('…');
    }
    shown
}
