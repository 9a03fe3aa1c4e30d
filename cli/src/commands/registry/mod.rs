//! `swarm registry`: the cluster-wide registry logins and mirrors, and the built-in registry.

mod login;
mod logout;
mod mirror;
mod names;
mod serve;

use clap::Subcommand;

use crate::client::Client;
use crate::exit::Failure;
use names::{host, object_name};

/// Manage the registry logins and mirrors that all nodes use, or serve a registry
///
/// The cluster stores a login as a secret and mirrors as a config. Both have the label swarm.registry.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  \
    swarm registry login -u me --password-stdin registry.example <password.txt\n  \
    swarm service create registry.example/app:1")]
pub(crate) enum Registry {
    Login(login::Login),
    Logout(logout::Logout),
    Mirror(mirror::Mirror),
    Serve(serve::Serve),
}

impl Registry {
    /// Runs the command.
    ///
    /// # Errors
    /// When the node refuses or does not answer.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Login(command) => command.run(client).await,
            Self::Logout(command) => command.run(client).await,
            Self::Mirror(command) => command.run(client).await,
            Self::Serve(command) => Box::pin(command.run(client)).await,
        }
    }
}
