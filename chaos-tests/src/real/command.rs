//! Runs `swarm` commands like a user.

use std::ffi::OsString;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::binary;

/// Maximum time for a command.
const PATIENCE: Duration = Duration::from_secs(60);

/// The result of a command.
#[derive(Debug, Clone)]
pub struct Output {
    /// The exit code; -1 if a signal ended the command.
    pub code: i32,
    /// The output on stdout.
    pub stdout: String,
    /// The output on stderr.
    pub stderr: String,
}

impl Output {
    /// Returns stdout if the command succeeded.
    ///
    /// # Errors
    /// When the exit code is not 0. The message contains stderr and stdout.
    pub fn ok(self) -> Result<String> {
        if self.code != 0 {
            bail!("exit code {}: {}{}", self.code, self.stderr.trim_end(), self.stdout.trim_end());
        }
        Ok(self.stdout)
    }
}

/// A `swarm` command.
#[derive(Debug)]
pub struct Swarm {
    arguments: Vec<OsString>,
}

impl Swarm {
    /// A command that needs no node.
    pub fn new(arguments: &[&str]) -> Self {
        Self { arguments: arguments.iter().map(Into::into).collect() }
    }

    /// A command for the node with this data directory.
    pub fn at(data_dir: &Path, arguments: &[&str]) -> Self {
        let mut all: Vec<OsString> = vec!["--data-dir".into(), data_dir.into()];
        all.extend(arguments.iter().map(OsString::from));
        Self { arguments: all }
    }

    /// Runs the command and waits for it to exit.
    ///
    /// # Errors
    /// When the command cannot be started or takes too long.
    pub async fn run(&self) -> Result<Output> {
        self.run_with(&[]).await
    }

    /// The same as [`Self::run`], with data for stdin.
    ///
    /// # Errors
    /// When the command cannot be started or takes too long.
    pub async fn run_with(&self, input: &[u8]) -> Result<Output> {
        let what = || format!("swarm {:?}", self.arguments);
        let mut child = self.start()?;
        let mut stdin = child.stdin.take().with_context(what)?;
        // The write fails if the command does not read stdin. That error is harmless.
        let feed = async move { drop(stdin.write_all(input).await) };
        let both = async { tokio::join!(child.wait_with_output(), feed).0 };
        let output = timeout(PATIENCE, both)
            .await
            .with_context(|| format!("{}: did not exit within {PATIENCE:?}", what()))?
            .with_context(what)?;
        Ok(Output {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }
}

impl Swarm {
    /// Starts the command with pipes. Dropping the returned `Child` kills the command.
    ///
    /// # Errors
    /// When the command cannot be started.
    pub fn start(&self) -> Result<Child> {
        let mut command = interruptible(&binary::swarm()?);
        command.args(&self.arguments).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        settings(command.as_std_mut());
        command.spawn().with_context(|| format!("swarm {:?}", self.arguments))
    }
}

/// A command that SIGINT ends, as in a terminal. Background jobs of a shell ignore SIGINT, and their children
/// inherit that.
fn interruptible(program: &Path) -> Command {
    let status = std::fs::read("/proc/self/status").unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    // SIGINT is signal 2, the second bit of the mask.
    if ignored.is_none_or(|mask| mask & 2 == 0) {
        return Command::new(program);
    }
    let mut command = Command::new("env");
    command.arg("--default-signal=INT").arg(program);
    command
}

/// The settings for every `swarm` process in tests: no colours, no systemd, and no use of the caller's own node.
pub(super) fn settings(command: &mut std::process::Command) {
    command.env("NO_COLOR", "1").env("SWARM_SYSTEMD", "0");
    command.env_remove("SWARM_DATA_DIR").env_remove("SWARM_HOST").env_remove("SWARM_NAMESPACE");
    command.env("SWARM_CONTEXT", "local");
}
