//! `swarm hub leave`: ends this cluster's time as a site.

use clap::Args;
use swarm_fleet::LOCAL;

use crate::exit::Failure;
use crate::global::Global;
use crate::output;

/// Leave the hub; all services keep running. A hub without sites and fleets stops being a hub
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm hub leave")]
pub(crate) struct Leave {}

impl Leave {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let name = global.client()?.everywhere().delete("/v1/hub", &[]).await?.id;
        output::line(&if name == LOCAL {
            "This cluster is no longer a hub.".to_owned()
        } else {
            format!(
                "This cluster is no longer a site. Its hub shows it as offline until `swarm site rm {name}`."
            )
        })
    }
}
