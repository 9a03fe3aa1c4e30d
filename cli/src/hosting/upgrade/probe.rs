//! Checks made before an upgrade: which program the node runs, and whether the new program works on this machine.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use super::daemon::is_ours;
use crate::exit::{Exit, Failure};

/// Time for a program to print its version. Loading the program from a slow memory card can take a long time.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);

/// Returns two paths: the daemon's program file, and a path to the running program that works even if that file
/// was replaced.
///
/// # Errors
/// When the program cannot be determined, or neither systemd nor a command like `swarm init` started the daemon.
pub(crate) fn program(daemon: u32, data_dir: &Path) -> Result<(PathBuf, PathBuf), Failure> {
    let running = PathBuf::from(format!("/proc/{daemon}/exe"));
    let found = fs::read_link(&running).map_err(|error| {
        Failure::failed(format!(
            "cannot determine the program of the daemon (process {daemon}): {error}"
        ))
    })?;
    if !is_ours(data_dir, daemon) {
        let message = format!(
            "neither systemd nor `swarm init` started the node's daemon (process {daemon}), so it cannot be \
             restarted: restart {} as you started it, with the new program or options",
            found.display()
        );
        return Err(Failure::new(Exit::Conflict, message));
    }
    let path = found.as_os_str().as_bytes();
    // The kernel appends this suffix to the name of a file that was removed or replaced.
    let path = path.strip_suffix(b" (deleted)").unwrap_or(path);
    Ok((PathBuf::from(OsStr::from_bytes(path)), running))
}

/// The version that a program prints. Getting the version also proves that the program runs on this machine.
///
/// # Errors
/// The reason why the program does not run. The message calls it `name`.
pub(super) async fn version(binary: &Path, name: &Path) -> Result<String, Failure> {
    let refused = |why: String| {
        let machine = std::env::consts::ARCH;
        let message = format!(
            "{} is not a swarm program for this machine ({machine}): {why}; nothing was changed",
            name.display()
        );
        Failure::usage(message)
    };
    let path = std::path::absolute(binary).map_err(|error| refused(error.to_string()))?;
    let mut command = Command::new(path);
    let asked = command.arg("--version").stdin(Stdio::null()).kill_on_drop(true).output();
    let output = timeout(ANSWER_WITHIN, asked)
        .await
        .map_err(|_elapsed| refused("it does not answer".to_owned()))?
        .map_err(|error| refused(error.to_string()))?;
    let said = String::from_utf8_lossy(&output.stdout);
    match said.trim().strip_prefix("swarm ") {
        Some(version) if output.status.success() => Ok(version.to_owned()),
        _ => Err(refused(format!("--version prints no swarm version ({})", output.status))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_program_that_runs_on_this_machine_is_accepted() {
        let refused = |path: &str| {
            let path = path.to_owned();
            async move { version(path.as_ref(), path.as_ref()).await.expect_err("refused").message }
        };
        assert!(refused("/dev/null").await.contains("Permission denied"));
        assert!(refused("/bin/true").await.contains("is not a swarm program for this machine"));
        assert!(refused("/missing").await.contains("No such file"));
    }
}
