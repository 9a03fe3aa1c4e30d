//! Parses a command line into program and arguments. A shell is used only if the command needs shell features.
//! Avoiding the shell has three advantages: a missing program is detected before anything starts, signals reach
//! the program, and there is no extra process.

use swarm_manifest::words;

/// Characters with a special meaning for a shell.
const SHELL_CHARS: &[char] = &['|', '&', ';', '<', '>', '(', ')', '$', '`', '*', '?', '[', '\n'];
/// Words with a special meaning for a shell at the start of a command. Most of them are not programs.
const SHELL_WORDS: [&str; 34] = [
    "!", ".", ":", "alias", "break", "case", "cd", "command", "continue", "eval", "exec", "exit",
    "export", "for", "hash", "if", "local", "read", "readonly", "return", "set", "shift", "source",
    "times", "trap", "type", "ulimit", "umask", "unalias", "unset", "until", "wait", "while", "{",
];

/// The program and arguments in `text`; empty if `text` is empty.
///
/// # Errors
/// When a quote is not closed or the text ends in a backslash.
pub fn parse(text: &str) -> Result<Vec<String>, String> {
    let words = words::split(text)?;
    let by_shell = words.first().is_some_and(|first| {
        SHELL_WORDS.contains(&first.as_str()) || first.contains('=') || is_for_shell(text)
    });
    let shell = || ["/bin/sh", "-c", text].map(str::to_owned).to_vec();
    Ok(if by_shell { shell() } else { words })
}

/// Whether a shell would do more than split `text` into words.
fn is_for_shell(text: &str) -> bool {
    let mut quote = None;
    let mut before = ' ';
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (Some('\''), '\'') | (Some('"'), '"') => quote = None,
            (Some('\''), _) => {}
            (_, '\\') => {
                chars.next();
            }
            (Some(_), '$' | '`') => return true,
            (Some(_), _) => {}
            (None, '\'' | '"') => quote = Some(c),
            (None, '~' | '#') if before.is_whitespace() => return true,
            (None, _) if SHELL_CHARS.contains(&c) => return true,
            (None, _) => {}
        }
        before = c;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_is_used_only_if_the_command_needs_one() {
        for text in [
            "/bin/migrate --to 5",
            "migrate 'a b; c' \"it's $5 off\\$\"x",
            "tail -F a#b a~ x\\;y",
            "notify {{.Task.Slot}} --from={{.Node.Labels.zone}}",
        ] {
            let want = !text.contains(" $5");
            let words = words::split(text).expect(text);
            assert_eq!(parse(text).expect(text) == words, want, "{text}");
        }
        for text in [
            "a && b",
            "a; b",
            "echo $HOME",
            "echo \"$HOME\"",
            "ls *.conf",
            "A=1 b",
            "exit 3",
            "cd /x",
            "! a",
            "[ -e x ]",
            "a >b",
            "ls ~/x",
            "a # b",
            "a\nb",
        ] {
            assert_eq!(parse(text), Ok(vec!["/bin/sh".into(), "-c".into(), text.into()]));
        }
        assert_eq!(parse(" "), Ok(Vec::new()));
        assert!(parse("a 'b").is_err());
    }
}
