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

/// Reads `USER[:GROUP]`; `None` if the text is empty. As in Docker, an empty user is root, and an empty group is
/// the user's own group.
pub(crate) fn user(text: &str) -> Option<String> {
    if text.is_empty() {
        return None;
    }
    let (name, group) = text.split_once(':').unwrap_or((text, ""));
    let name = if name.is_empty() { "0" } else { name };
    Some(if group.is_empty() { name.to_owned() } else { format!("{name}:{group}") })
}
