//! `swarm service rm`: removes services.

use clap::Args;

use super::path;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::exit::{Failure, for_each};
use crate::output::line;

/// Remove services and stop their tasks
///
/// Tasks get their stop signal and grace period. The name can be used again at once.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm service rm web api")]
pub(crate) struct Rm {
    #[command(flatten)]
    options: RmOptions,
    #[command(flatten)]
    guard: Guard,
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
        let mut guard = self.guard;
        for_each(&self.options.services, async |service| {
            guard.follow(&client.delete(&path(&service), &guard.query(&[])).await?);
            line(&service)
        })
        .await
    }
}
