//! `swarm service promote`: continues an update that has changed only its canary so far.

use clap::Args;
use swarm_native::types::Written;

use super::{Expect, WaitOptions, path, wait_for_update};
use crate::args::Global;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::exit::Failure;
use crate::output;

/// Update all tasks to the canary's version and wait until the update is complete
///
/// Use this command after an update with --canary, once the canary has run for --update-monitor. To undo the
/// update instead, use `swarm service rollback`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm service promote web")]
pub(crate) struct Promote {
    /// Name or id
    service: String,
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    guard: Guard,
}

impl Promote {
    /// Continues the update and waits until it is complete.
    ///
    /// # Errors
    /// When there is no canary to promote, or the update fails.
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        let target = format!("{}/promote", path(&self.service));
        let written: Written = client.post(&target, &self.guard.query(&[]), &()).await?;
        output::line(&self.service)?;
        if self.wait.detach {
            return Ok(());
        }
        wait_for_update(client, global, &written.id, &self.wait, Expect::resumed(false)).await
    }
}
