//! `swarm fleet`: what runs on the sites of this hub.

mod deploy;
mod inspect;
mod ls;
pub(crate) mod plan;
mod render;
mod rollout;
mod status;
mod steer;
pub(crate) mod text;
mod wait;

use clap::Subcommand;
pub(crate) use rollout::Rollout;

use crate::args::Global;
use crate::exit::Failure;

/// Deploy to many sites, in waves
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  \
    swarm fleet deploy pos -f compose.yaml --sites kind==store --waves 1,10%,100%\n  swarm fleet status pos")]
pub(crate) enum Fleet {
    Deploy(Box<deploy::Deploy>),
    Plan(Box<plan::Plan>),
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    Inspect(inspect::Inspect),
    Status(status::Status),
    History(status::History),
    Render(render::Render),
    Pause(steer::Pause),
    Resume(steer::Resume),
    Rollback(steer::Rollback),
    #[command(visible_alias = "remove")]
    Rm(steer::Rm),
}

impl Fleet {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        self.run_with(global.client()?).await
    }

    /// Runs the command on the hub of this client.
    pub(crate) async fn run_with(self, client: crate::client::Client) -> Result<(), Failure> {
        match self {
            Self::Deploy(command) if command.dry_run.is_set => {
                Box::pin(plan::Plan::from(*command).run(&client)).await
            }
            Self::Deploy(command) => Box::pin(command.run(&client)).await,
            Self::Plan(command) => Box::pin(command.run(&client)).await,
            Self::Ls(command) => command.run(&client).await,
            Self::Inspect(command) => command.run(&client).await,
            Self::Status(command) => command.run(&client).await,
            Self::History(command) => command.run(&client).await,
            Self::Render(command) => command.run(&client).await,
            Self::Pause(command) => command.run(&client).await,
            Self::Resume(command) => command.run(&client).await,
            Self::Rollback(command) => Box::pin(command.run(&client)).await,
            Self::Rm(command) => command.run(&client).await,
        }
    }
}
