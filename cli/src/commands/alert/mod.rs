//! `swarm alert`: problems, alerts and their delivery.

mod channel;
mod ls;
mod rule;
mod settings;
mod silence;

use clap::Subcommand;

use crate::exit::Failure;
use crate::global::Global;

/// Show what is wrong, and choose who is told
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  \
    swarm alert channel add phone ntfy https://ntfy.example/site7\n  swarm alert ls")]
pub(crate) enum Alert {
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    Silence(silence::Silence),
    #[command(subcommand)]
    Channel(channel::Channel),
    #[command(subcommand)]
    Rule(rule::Rule),
    Settings(settings::Settings),
}

impl Alert {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let (client, wide) = (global.client()?, global.client()?);
        // A problem must not go unseen because it is in another namespace.
        let wide = if global.namespace()?.is_some() { wide } else { wide.everywhere() };
        match self {
            Self::Ls(command) => command.run(&wide).await,
            Self::Silence(command) => command.run(&client, &wide).await,
            Self::Channel(command) => command.run(&client).await,
            Self::Rule(command) => command.run(&client).await,
            Self::Settings(command) => command.run(&client).await,
        }
    }
}
