//! `swarm service rm`: removes services.

use std::time::Duration;

use clap::Args;
use swarm_manifest::duration;

use super::{WaitOptions, path, wait_until_removed};
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::commands::shared::dry_run::DryRun;
use crate::exit::{Failure, for_each};
use crate::output::line;

/// Remove services and stop their tasks
///
/// Tasks get their stop signal and grace period, and the command waits until they have stopped. The name
/// can be used again at once.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm service rm web api")]
pub(crate) struct Rm {
    #[command(flatten)]
    pub(crate) options: RmOptions,
    /// Return at once instead of waiting until the tasks have stopped
    #[arg(short, long)]
    detach: bool,
    /// Time limit of the wait; after it, the command exits with 124 and the removal continues
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    timeout: Option<Duration>,
    #[command(flatten)]
    guard: Guard,
    #[command(flatten)]
    pub(crate) dry_run: DryRun,
}

// The services to remove.
#[derive(Debug, Args)]
pub(crate) struct RmOptions {
    /// Names or ids
    #[arg(required = true, value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

impl Rm {
    /// Removes the services and prints each name or id as it was given.
    ///
    /// # Errors
    /// The first failure. The other services are still removed.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (mut guard, mut removed) = (self.guard, Vec::new());
        let asked = for_each(&self.options.services, async |service| {
            let written = client.delete(&path(&service), &guard.query(&[])).await?;
            guard.follow(&written);
            written.warnings.iter().for_each(|it| crate::output::warning(it));
            removed.push((written.id, service.clone()));
            line(&service)
        })
        .await;
        if self.detach {
            return asked;
        }
        let wait = WaitOptions { timeout: self.timeout, ..WaitOptions::default() };
        asked.and(wait_until_removed(client, &removed, &wait).await)
    }
}
