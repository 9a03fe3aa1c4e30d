//! `swarm stack logs`: shows the output of a stack's services.

use clap::Args;
use swarm_model::name::Name;

use super::lookup::services_of;
use crate::client::Client;
use crate::commands::service::LogOptions;
use crate::exit::{Exit, Failure};

/// Show the output of a stack
///
/// The same as `swarm service logs` for the stack's services. With --follow, services that are added later are not
/// shown.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm stack logs -f shop\n  \
    swarm stack logs -n 100 shop web db")]
pub(crate) struct Logs {
    /// Name of the stack
    stack: Name,
    /// Services of the stack, with or without the stack's name as a prefix [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    options: LogOptions,
}

impl Logs {
    /// Shows the lines until the end of the range or until the command is interrupted.
    ///
    /// # Errors
    /// When there is no such stack or service, or no node answers.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let Self { stack, services, options } = self;
        let all = services_of(client, &stack, false).await?;
        let all: Vec<String> =
            all.iter().map(|entry| entry.service.spec.name.to_string()).collect();
        if services.is_empty() {
            return options.run(client, &all).await;
        }
        let find = |name: &String| {
            let found =
                [format!("{stack}_{name}"), name.clone()].into_iter().find(|it| all.contains(it));
            found.ok_or_else(|| {
                let message = format!(
                    "stack {stack} has no service {name}: see `swarm stack services {stack}`"
                );
                Failure::new(Exit::NotFound, message)
            })
        };
        let chosen = services.iter().map(find).collect::<Result<Vec<_>, _>>()?;
        options.run(client, &chosen).await
    }
}
