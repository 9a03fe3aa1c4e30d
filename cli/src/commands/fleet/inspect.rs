//! `swarm fleet inspect`: shows fleets as JSON.

use clap::Args;

use crate::client::{Client, encode};
use crate::commands::inspect_all;
use crate::exit::Failure;
use crate::output::inspect::InspectOptions;

/// Show the options, releases and rollout of fleets as JSON
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm fleet inspect pos --pretty")]
pub(crate) struct Inspect {
    /// Names of the fleets
    #[arg(required = true, value_name = "FLEET")]
    fleets: Vec<String>,
    #[command(flatten)]
    show: InspectOptions,
}

impl Inspect {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let path = |name: &str| format!("/v1/fleets/{}", encode(name));
        inspect_all(client, &self.fleets, path, &self.show, |_whole| ()).await
    }
}
