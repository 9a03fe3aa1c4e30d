//! The names of files in messages.

use std::path::Path;

/// The name of a file in messages: `-` is called stdin.
pub fn name(path: &Path) -> String {
    match path.to_str() {
        Some("-") => "stdin".to_owned(),
        _ => path.display().to_string(),
    }
}
