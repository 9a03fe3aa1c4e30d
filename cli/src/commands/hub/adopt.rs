//! `swarm hub adopt`: hands a local stack or set to the fleet with its name.

use clap::Args;
use swarm_federation::site::HubStatus;

use crate::exit::Failure;
use crate::global::Global;
use crate::output;

/// Let a fleet of the hub take over this site's stack or set with the same name
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm hub adopt pos")]
pub(crate) struct Adopt {
    /// The fleet, as `swarm hub status` shows it
    #[arg(value_name = "[NAMESPACE/]FLEET")]
    fleet: String,
}

impl Adopt {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?.everywhere();
        let namespace = global.namespace()?.filter(|_| !self.fleet.contains('/'));
        let fleet =
            namespace.map_or_else(|| self.fleet.clone(), |it| format!("{it}/{}", self.fleet));
        let _status: HubStatus = client.post("/v1/hub/adopt", &[("fleet", &fleet)], &()).await?;
        output::line(&self.fleet)
    }
}
