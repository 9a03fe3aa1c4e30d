//! `swarm stack ps`: lists the tasks of a stack.

use clap::Args;
use swarm_model::name::Name;

use super::lookup::services_of;
use crate::client::Client;
use crate::commands::service;
use crate::exit::Failure;
use crate::output::list::ListOptions;

/// List the tasks of a stack
///
/// The same as `swarm service ps` for all services of the stack. Filters: id, name, node, desired-state.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm stack ps shop\n  \
    swarm stack ps --filter desired-state=running shop")]
pub(crate) struct Ps {
    /// Name of the stack
    stack: Name,
    #[command(flatten)]
    list: ListOptions,
}

impl Ps {
    /// Lists the tasks.
    ///
    /// # Errors
    /// When there is no such stack, or no node answers.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let services = services_of(client, &self.stack, self.list.stale).await?;
        let services = services.iter().map(|entry| entry.service.spec.name.to_string()).collect();
        service::Ps { services, list: self.list }.run(client).await
    }
}
