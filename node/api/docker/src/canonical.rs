//! Rewrites values that Docker accepts in several spellings into the spelling of the native API. Pure.

/// Removes `.`, `..` and extra slashes from an absolute path. As in Docker, symbolic links are not followed. A
/// relative path is returned unchanged, and the native API refuses it.
pub(crate) fn path(text: &str) -> String {
    if !text.starts_with('/') {
        return text.to_owned();
    }
    let mut parts: Vec<&str> = Vec::new();
    for part in text.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            name => parts.push(name),
        }
    }
    format!("/{}", parts.join("/"))
}
