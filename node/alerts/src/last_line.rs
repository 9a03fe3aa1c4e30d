//! The last error line of a failed program. It often explains the failure better than the exit code.
//!
//! Many programs end with a stack trace, a hint or a farewell, so the very last line is only the fallback.

use std::time::Duration;

use swarm_model::units::Timestamp;

/// Number of log lines that are searched.
pub const LINES_READ: usize = 200;
/// Maximum length of the shown line, in characters.
const LENGTH_MAX: usize = 200;
/// An error line that is this much older than a later line did not end the program.
const AGE_MAX: Duration = Duration::from_secs(5);
/// Lines with these texts do not explain a failure: they are messages of the supervisor, or hints.
const HINTS: [&str; 6] =
    ["[swarm]", "--help", "RUST_BACKTRACE", "HINT:", "DETAIL:", "complete log of this run"];
/// Texts that mark an error line, in lower case.
const ERRORS: [&str; 20] = [
    "error",
    "fatal",
    "panic",
    "exception",
    "emerg",
    "fail",
    "cannot",
    "can't",
    "could not",
    "unable to",
    "no such",
    "not found",
    "denied",
    "refused",
    "invalid",
    "already in use",
    "missing",
    "segmentation fault",
    "abort",
    "killed",
];

/// Finds the line that explains the failure of a task.
#[derive(Debug, Default)]
pub struct LastLine {
    /// The last error line on stdout and on stderr, each with its time.
    errors: [Option<(Timestamp, String)>; 2],
    /// The last line on stderr.
    last: Option<String>,
}

impl LastLine {
    /// Adds the next line of the output.
    pub fn push(&mut self, at: Timestamp, is_stderr: bool, text: &str) {
        let line = text.trim();
        if line.is_empty() || HINTS.iter().any(|hint| text.contains(hint)) {
            return;
        }
        for error in &mut self.errors {
            error.take_if(|(written, _)| at.since(*written) > AGE_MAX);
        }
        let short = |line: &str| line.chars().take(LENGTH_MAX).collect::<String>();
        match &mut self.errors[usize::from(is_stderr)] {
            // The message follows its heading, as in a panic of Rust.
            Some((_, error)) if error.ends_with(':') && !is_frame(line) => {
                *error = short(&format!("{error} {line}"));
            }
            Some(_) if text.starts_with(char::is_whitespace) => {}
            error if is_error(line) => *error = Some((at, short(line))),
            Some(_) | None => {}
        }
        if is_stderr {
            self.last = Some(short(line));
        }
    }

    /// The last error line, preferably from stderr. Without one, the last line on stderr.
    pub fn into_text(self) -> Option<String> {
        let [stdout, stderr] = self.errors;
        stderr.or(stdout).map(|(_, error)| error).or(self.last)
    }
}

fn is_error(line: &str) -> bool {
    let lower = line.to_lowercase();
    !is_frame(line) && ERRORS.iter().any(|word| lower.contains(word))
}

/// Whether a line is a call in a stack trace. The name of a function may contain any word.
fn is_frame(line: &str) -> bool {
    let is_call = line.ends_with(')') && !line.split('(').next().is_some_and(|it| it.contains(' '));
    is_call || line.starts_with("at ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The line that is chosen from output that was written at once. Lines on stdout begin with `>`.
    fn chosen(output: &str) -> Option<String> {
        let mut last = LastLine::default();
        for line in output.lines() {
            let stdout = line.strip_prefix('>');
            last.push(Timestamp::default(), stdout.is_none(), stdout.unwrap_or(line));
        }
        last.into_text()
    }

    #[test]
    fn the_error_line_is_chosen_and_not_what_follows_it() {
        for (output, expect) in [
            ("first\n  address already in use \n \ntry --help\n>bye", "address already in use"),
            ("starting\nbad luck\n>bye", "bad luck"),
            (
                "  throw new Error(why);\nError: no DB_URL\n    at fail (/a.js:1:7)\n\nNode.js v22.1.0",
                "Error: no DB_URL",
            ),
            (
                "Traceback (most recent call last):\n    raise KeyError(key)\nKeyError: 'a'",
                "KeyError: 'a'",
            ),
            (
                "panic: nil map\n\ngoroutine 1 [running]:\nmain.fail(0x1, 0x2)\n\t/a.go:4\nexit status 2",
                "panic: nil map",
            ),
            (
                "thread 'main' panicked at a.rs:2:5:\nno port\nnote: RUST_BACKTRACE=1",
                "thread 'main' panicked at a.rs:2:5: no port",
            ),
            (
                "FATAL:  lock file exists\nHINT:  is it invalid?\nLOG:  database system is shut down",
                "FATAL:  lock file exists",
            ),
            (
                "Picked up JAVA_OPTIONS\n>Caused by: java.net.BindException\n>\t... 9 more",
                "Caused by: java.net.BindException",
            ),
        ] {
            assert_eq!(chosen(output).as_deref(), Some(expect));
        }
        assert_eq!(chosen(">bye"), None);
    }

    #[test]
    fn an_old_error_does_not_explain_the_end() {
        let mut last = LastLine::default();
        last.push(Timestamp::default(), true, "error: slow client");
        last.push(Timestamp::default().after(AGE_MAX * 2), true, "giving up");
        assert_eq!(last.into_text().as_deref(), Some("giving up"));
    }
}
