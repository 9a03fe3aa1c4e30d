//! `swarm service rollback`: rolls a service back to an earlier version.

use clap::Args;
use swarm_node::api::types::Written;

use super::{Expect, WaitOptions, path, wait_for_update};
use crate::args::Global;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::exit::Failure;
use crate::output;

/// Roll a service back to an earlier version and wait until it runs
///
/// Without --to, goes back to the last version that ran. Running tasks of that version are kept. All other tasks
/// are replaced according to the --rollback-... options.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm service rollback web\n  \
    swarm service history web\n  \
    swarm service rollback --to 42 web")]
pub(crate) struct Rollback {
    #[command(flatten)]
    options: RollbackOptions,
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    guard: Guard,
}

// The service and the version.
#[derive(Debug, Args)]
pub(crate) struct RollbackOptions {
    /// Name or id
    pub(crate) service: String,
    /// A version from `swarm service history`
    #[arg(long, value_name = "VERSION")]
    pub(crate) to: Option<u64>,
}

impl Rollback {
    /// Rolls the service back, prints the reference, and waits until the version runs.
    ///
    /// # Errors
    /// When the version does not exist, the node refuses, or the version does not run.
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        let RollbackOptions { service, to } = self.options;
        let target = format!("{}/rollback", path(&service));
        let to = to.map(|version| version.to_string());
        let query: Vec<_> = to.iter().map(|version| ("to", version.as_str())).collect();
        let written: Written = client.post(&target, &self.guard.query(&query), &()).await?;
        output::line(&service)?;
        if self.wait.detach {
            return Ok(());
        }
        let expect = Expect::rollback(written.version);
        wait_for_update(client, global, &written.id, &self.wait, expect).await
    }
}
