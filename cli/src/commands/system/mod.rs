//! `swarm system`: the node's machine.

mod df;

use clap::Subcommand;

use crate::client::Client;
use crate::exit::Failure;

/// Show what takes the space on this node's disk
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:\n  swarm system df -v")]
pub(crate) enum System {
    Df(df::Df),
}

impl System {
    /// Runs the command.
    ///
    /// # Errors
    /// When the node refuses or does not answer.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Df(command) => command.run(client).await,
        }
    }
}
