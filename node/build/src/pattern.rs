//! Glob patterns for names and paths: `*`, `?`, `[a-z]`, and `**` for any number of directories.

/// Whether `text` contains a wildcard.
pub(crate) fn is_pattern(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

/// Whether all of `text` matches `pattern`. The running time is bounded by the product of the two lengths.
pub(crate) fn matches(pattern: &str, text: &str) -> bool {
    let (mut pattern, mut text) = (pattern, text);
    // The backtracking point: the pattern after the last star, and the text that the star has not consumed.
    let mut star: Option<(&str, &str)> = None;
    loop {
        if let Some(rest) = pattern.strip_prefix('*') {
            (pattern, star) = (rest, Some((rest, text)));
            continue;
        }
        let mut rest = text.chars();
        let Some(next) = rest.next() else { return pattern.is_empty() };
        if let Some(after) = take(pattern, next) {
            (pattern, text) = (after, rest.as_str());
            continue;
        }
        let Some((after, untaken)) = star else { return false };
        let mut untaken = untaken.chars();
        untaken.next();
        (pattern, text) = (after, untaken.as_str());
        star = Some((pattern, text));
    }
}

/// The rest of `pattern`, if its first part matches `next`.
fn take(pattern: &str, next: char) -> Option<&str> {
    let mut chars = pattern.chars();
    let is_match = match chars.next()? {
        '?' => true,
        '\\' => chars.next().unwrap_or('\\') == next,
        '[' => match class(chars.as_str(), next) {
            Some((is_match, rest)) => return is_match.then_some(rest),
            None => next == '[',
        },
        own => own == next,
    };
    is_match.then_some(chars.as_str())
}

/// Returns whether a character class contains `next`, and the rest of the pattern after the class. `None` if the
/// class is unclosed.
fn class(pattern: &str, next: char) -> Option<(bool, &str)> {
    let negated = pattern.strip_prefix('^');
    let mut chars = negated.unwrap_or(pattern).chars();
    let mut has = false;
    loop {
        let low = match chars.next()? {
            ']' => return Some((has != negated.is_some(), chars.as_str())),
            '\\' => chars.next()?,
            low => low,
        };
        let is_range = chars.as_str().starts_with('-') && !chars.as_str().starts_with("-]");
        let high = if is_range { chars.nth(1)? } else { low };
        has |= (low..=high).contains(&next);
    }
}

/// The components of a path, with `.` and `..` resolved. `..` cannot leave the root.
pub(crate) fn names(path: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            name => names.push(name),
        }
    }
    names
}

/// The normalized absolute form of `path`. A relative path starts at `base`.
pub(crate) fn absolute(base: &str, path: &str) -> String {
    let whole = if path.starts_with('/') { path.to_owned() } else { format!("{base}/{path}") };
    format!("/{}", names(&whole).join("/"))
}

/// How a path relates to a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PathMatch {
    /// The path or one of its parent directories matches.
    Matches,
    /// Only paths below this path can match.
    Below,
    /// Neither this path nor any path below it matches.
    Never,
}

/// Matches the components of a path against those of a pattern.
pub(crate) fn match_path(pattern: &[String], path: &[&str]) -> PathMatch {
    // The positions in the pattern that are reachable with the components so far.
    let mut reached = vec![false; pattern.len() + 1];
    reached[0] = true;
    for name in path {
        let mut next = vec![false; reached.len()];
        for (at, part) in pattern.iter().enumerate() {
            if reached[at] && part == "**" {
                (next[at], next[at + 1]) = (true, true);
                // `**` may match zero components, except at the end of a pattern.
                reached[at + 1] = true;
            } else if reached[at] && matches(part, name) {
                next[at + 1] = true;
            }
        }
        if next[pattern.len()] {
            return PathMatch::Matches;
        }
        reached = next;
    }
    if reached.contains(&true) { PathMatch::Below } else { PathMatch::Never }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_as_in_go() {
        for (pattern, text, expected) in [
            ("*.go", "main.go", true),
            ("*.go", "main.goo", false),
            ("*", ".hidden", true),
            ("a?c", "aäc", true),
            ("a*b*c", "abxbxc", true),
            ("[a-c]x", "bx", true),
            ("[^a-c]x", "bx", false),
            ("arr[[]0].txt", "arr[0].txt", true),
            ("a\\*", "a*", true),
            ("a\\*", "ab", false),
            ("a[", "a[", true),
            ("", "a", false),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
        }
        assert!(!matches(&"a*".repeat(200), &"a".repeat(199)), "the text is one `a` too short");
    }

    #[test]
    fn paths_stay_below_the_root() {
        assert_eq!(absolute("/app", "../../x/./y/"), "/x/y");
        assert_eq!(absolute("/app", "/z"), "/z");
        assert_eq!(absolute("", "."), "/");
    }
}
