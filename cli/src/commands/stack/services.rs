//! `swarm stack services`: lists the services of a stack.

use clap::Args;
use swarm_model::name::Name;

use super::lookup::{filter, services_of};
use crate::client::Client;
use crate::commands::service;
use crate::exit::Failure;
use crate::output::list::ListOptions;

/// List the services of a stack
///
/// The same as `swarm service ls` for this stack. Filters: id, name, label, mode.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm stack services shop")]
pub(crate) struct Services {
    /// Name of the stack
    stack: Name,
    #[command(flatten)]
    list: ListOptions,
}

impl Services {
    /// Lists the services, sorted by name.
    ///
    /// # Errors
    /// When there is no such stack, no node answers, or a filter is unknown.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        services_of(client, &self.stack, self.list.stale).await?;
        let mut list = self.list;
        list.show.filters.push(filter(&self.stack));
        service::Ls { scope: Default::default(), list }.run(client).await
    }
}
