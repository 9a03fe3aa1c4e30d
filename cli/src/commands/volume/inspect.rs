//! `swarm volume inspect`: shows volumes as JSON.

use clap::Args;
use swarm_model::kind::Kind;

use crate::client::Client;
use crate::commands::object;
use crate::exit::Failure;
use crate::output::inspect::InspectOptions;

/// Show volumes as JSON, with their nodes and services
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm volume inspect pgdata\n  \
    swarm volume inspect --format '{{json .Status.Nodes}}' pgdata")]
pub(crate) struct Inspect {
    /// Names or ids
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
    #[command(flatten)]
    show: InspectOptions,
}

impl Inspect {
    /// Shows the volumes.
    ///
    /// # Errors
    /// When a volume does not exist. The other volumes are still shown.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        object::inspect(client, Kind::Volume, &self.volumes, &self.show).await
    }
}
