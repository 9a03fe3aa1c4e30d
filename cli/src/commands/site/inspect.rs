//! `swarm site inspect`: shows sites as JSON.

use clap::Args;

use crate::client::{Client, encode};
use crate::commands::inspect_all;
use crate::exit::Failure;
use crate::output::inspect::InspectOptions;

/// Show the labels and the last status of sites
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm site inspect berlin-7 --pretty")]
pub(crate) struct Inspect {
    /// Names of the sites
    #[arg(required = true, value_name = "SITE")]
    sites: Vec<String>,
    #[command(flatten)]
    show: InspectOptions,
}

impl Inspect {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let path = |name: &str| format!("/v1/sites/{}", encode(name));
        inspect_all(client, &self.sites, path, &self.show, |_whole| ()).await
    }
}
