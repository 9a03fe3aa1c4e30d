//! `swarm service inspect`: shows services as JSON.

use clap::Args;

use super::path;
use super::pretty::brief;
use crate::client::Client;
use crate::commands::inspect_all;
use crate::exit::Failure;
use crate::output::inspect::InspectOptions;

/// Show services as JSON
///
/// --pretty shows what was set, without defaults and secrets.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm service inspect web --pretty\n  \
    swarm service inspect web --format '{{json .Spec.TaskTemplate}}'")]
pub(crate) struct Inspect {
    /// Names or ids
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    show: InspectOptions,
}

impl Inspect {
    /// Shows the services.
    ///
    /// # Errors
    /// When a service does not exist. The other services are still shown.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        inspect_all(client, &self.services, path, &self.show, brief).await
    }
}
