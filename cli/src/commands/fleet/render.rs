//! `swarm fleet render`: the objects that one site makes of a release.

use clap::Args;
use swarm_model::name::Name;
use swarm_native::types::FleetRendering;

use crate::client::Client;
use crate::exit::Failure;
use crate::output::{self, escape};

/// Show the objects that a site makes of a release, as JSON without the content of secrets
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm fleet render pos --site berlin-7")]
pub(crate) struct Render {
    /// Name of the fleet
    #[arg(value_name = "FLEET")]
    name: Name,
    /// Name of the site
    #[arg(long, value_name = "SITE")]
    site: Name,
    /// Number of the release [default: the newest]
    #[arg(long, value_name = "NUMBER")]
    release: Option<u64>,
}

impl Render {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let release = self.release.map(|it| it.to_string()).unwrap_or_default();
        let query = [("site", self.site.as_str()), ("release", &release)];
        let shown: FleetRendering =
            client.get(&format!("/v1/fleets/{}/render", self.name), &query).await?;
        output::exact(&escape::json(&shown.text))
    }
}
