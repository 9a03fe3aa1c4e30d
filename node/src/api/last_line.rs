//! The last line that a failed program wrote to stderr. It often explains the failure better than the exit code.

/// Number of log lines that are searched for the last line on stderr.
pub const LINES_READ: usize = 50;
/// Maximum length of the shown line, in characters.
const LENGTH_MAX: usize = 200;
/// Lines with these texts do not explain a failure: they are messages of the supervisor, or hints.
const HINTS: [&str; 3] = ["[swarm]", "--help", "RUST_BACKTRACE"];

/// Finds the last line on stderr in the output of a task.
#[derive(Debug, Default)]
pub struct LastLine(Option<String>);

impl LastLine {
    /// Adds the next line of the output.
    pub fn push(&mut self, is_stderr: bool, text: &str) {
        let is_hint = HINTS.iter().any(|hint| text.contains(hint));
        if is_stderr && !is_hint && !text.trim().is_empty() {
            self.0 = Some(text.trim().chars().take(LENGTH_MAX).collect());
        }
    }

    /// The last line on stderr that is neither empty nor a hint, if there is one.
    pub fn into_text(self) -> Option<String> {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_and_empty_lines_do_not_explain_a_failure() {
        let mut last = LastLine::default();
        for (is_stderr, text) in [
            (true, "first"),
            (true, "  address already in use "),
            (true, " "),
            (true, "try --help"),
            (false, "bye"),
        ] {
            last.push(is_stderr, text);
        }
        assert_eq!(last.into_text().as_deref(), Some("address already in use"));
    }
}
