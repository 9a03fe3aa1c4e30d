//! Runs programs of this machine, and keeps what they print.

use std::fmt;
use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// An error is a message for the person who runs the tests.
pub(crate) type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Returns an error with the message unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+).into());
        }
    };
}
pub(crate) use ensure;

/// A command that has ended.
pub(crate) struct Output {
    pub(crate) command: String,
    /// `None` after a signal.
    pub(crate) status: Option<i32>,
    /// Standard output, then standard error, without white space at either end.
    pub(crate) text: String,
}

impl Output {
    pub(crate) fn of(command: &mut Command) -> Result<Self> {
        let output =
            command.output().map_err(|error| format!("cannot run {command:?}: {error}"))?;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().into();
        Ok(Self { command: format!("{command:?}"), status: output.status.code(), text })
    }

    pub(crate) fn succeeded(self) -> Result<Self> {
        ensure!(self.status == Some(0), "expected success of {self}");
        Ok(self)
    }

    pub(crate) fn failed(self) -> Result<Self> {
        ensure!(self.status != Some(0), "expected a failure of {self}");
        Ok(self)
    }

    pub(crate) fn is(self, text: &str) -> Result<Self> {
        ensure!(self.text == text, "expected only {text:?} from {self}");
        Ok(self)
    }

    pub(crate) fn has(self, part: &str) -> Result<Self> {
        ensure!(self.text.contains(part), "expected {part:?} from {self}");
        Ok(self)
    }

    pub(crate) fn lacks(self, part: &str) -> Result<Self> {
        ensure!(!self.text.contains(part), "expected no {part:?} from {self}");
        Ok(self)
    }

    /// The first command that the output recommends in backquotes, and that starts with `start`.
    pub(crate) fn remedy(&self, start: &str) -> Result<&str> {
        let mut quoted = self.text.split('`').skip(1).step_by(2);
        let found = quoted.find(|command| command.starts_with(start));
        Ok(found.ok_or_else(|| format!("expected the advice `{start}…` from {self}"))?)
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let status = self.status.map_or("a signal".to_owned(), |code| format!("status {code}"));
        write!(f, "`{}`, which ended with {status}:\n{}", self.command, self.text)
    }
}

/// A shell that runs `script` in `dir`, and stops at the first command that fails.
pub(crate) fn shell(dir: &Path, script: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-ec", script]).current_dir(dir).stdin(Stdio::null());
    command
}

/// Runs a script that has to succeed.
pub(crate) fn run(dir: &Path, script: &str) -> Result<Output> {
    Output { command: script.to_owned(), ..Output::of(&mut shell(dir, script))? }.succeeded()
}

/// A program that runs until this value is dropped.
pub(crate) struct Background(Child);

impl Background {
    /// Starts the shell command `line` in `dir`, with its output in the file `log`.
    pub(crate) fn start(dir: &Path, line: &str, log: &Path) -> Result<Self> {
        let log = File::options().create(true).append(true).open(log)?;
        let mut command = shell(dir, &format!("exec {line}"));
        Ok(Self(command.stdout(log.try_clone()?).stderr(log).spawn()?))
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        !matches!(self.0.try_wait(), Ok(None))
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // Both calls fail only if the program has ended already.
        let _killed = self.0.kill();
        let _ended = self.0.wait();
    }
}
