//! `swarm node`: manages the members of the cluster.

mod change;
mod drain;
mod inspect;
mod ls;
mod ps;
mod rm;
mod role;
pub(crate) mod update;

use clap::Subcommand;
use swarm_model::node::Role;

use crate::client::Client;
use crate::commands::autolock;
use crate::exit::Failure;
use change::change;
pub(crate) use change::path;

/// Manage nodes
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  \
    swarm node ls\n  \
    swarm node drain NODE\n  \
    swarm node promote NODE")]
pub(crate) enum Node {
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    Inspect(inspect::Inspect),
    Ps(ps::Ps),
    Update(update::Update),
    Drain(drain::Drain),
    Promote(role::Promote),
    Demote(role::Demote),
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
}

impl Node {
    /// Runs the command.
    ///
    /// # Errors
    /// When the node refuses or does not answer.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let changes_members = matches!(self, Self::Demote(_) | Self::Rm(_));
        let before = if changes_members { autolock::nodes(client).await } else { Vec::new() };
        let result = match self {
            Self::Ls(command) => command.run(client).await,
            Self::Inspect(command) => command.run(client).await,
            Self::Ps(command) => command.run(client).await,
            Self::Update(command) => command.run(client).await,
            Self::Drain(command) => Box::pin(command.run(client)).await,
            Self::Promote(command) => role::set(client, command.to, Role::Manager).await,
            Self::Demote(command) => role::set(client, command.to, Role::Worker).await,
            Self::Rm(command) => command.run(client).await,
        };
        autolock::warn_of_changes(client, &before).await;
        result
    }
}
