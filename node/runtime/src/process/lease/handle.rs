//! The daemon's side of a lease: starts the holder, and reads its reports.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::claim::{LeaseState, RENEWAL};
use super::holder::ARGUMENT;

/// The lease of one run. Once the run has started, the lease lasts as long as the run, even if this is dropped.
#[derive(Debug)]
pub struct ShareLease {
    holder: Child,
    states: Lines<BufReader<ChildStdout>>,
}

impl ShareLease {
    pub(in crate::process) fn begin(
        program: &Path,
        run: &Path,
        name: &str,
        dirs: &[PathBuf],
    ) -> io::Result<Box<Self>> {
        let mut command = Command::new(program);
        command.arg0("swarm").arg(ARGUMENT).arg(run).arg(name).args(dirs).env_clear();
        command.current_dir("/").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut holder = command.spawn()?;
        let output = holder.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        Ok(Box::new(Self { holder, states: BufReader::new(output).lines() }))
    }

    /// The next state; `None` if the holder has exited.
    ///
    /// # Cancel safety
    /// Safe.
    pub async fn changed(&mut self) -> Option<LeaseState> {
        serde_json::from_str(&self.states.next_line().await.ok()??).ok()
    }

    /// Waits briefly for the release, after the run has ended or instead of its start.
    pub async fn end(&mut self) {
        // The wait closes the holder's standard input.
        drop(tokio::time::timeout(RENEWAL * 2, self.holder.wait()).await);
    }
}
