//! Runs other projects' programs on a machine of a [`Site`], where they reach nothing but that site.

use std::ffi::OsStr;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result};
use swarm_chaos::real::Output;
use swarm_chaos::real::site::Site;
use tokio::process::Command;
use tokio::time::timeout;

/// Maximum time for one command.
const PATIENCE: Duration = Duration::from_secs(300);

/// A command on the machine `number`. Of the caller's variables, it gets only `PATH`.
pub(crate) fn command(site: &Site, number: usize, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("/usr/bin/nsenter");
    command.arg(format!("--net=/run/netns/{}", site.network(&number.to_string()))).arg(program);
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command.stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Runs a command to its end.
pub(crate) async fn output(command: &mut Command) -> Result<Output> {
    let done = timeout(PATIENCE, command.output()).await;
    let done = done.with_context(|| format!("{command:?} timed out"))??;
    Ok(Output {
        code: done.status.code().unwrap_or(-1),
        stdout: String::from_utf8_lossy(&done.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&done.stderr).into_owned(),
    })
}
