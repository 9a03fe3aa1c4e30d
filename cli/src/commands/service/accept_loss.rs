//! `swarm service accept-loss`: lets tasks start without their lost data.

use clap::Args;
use swarm_native::types::Written;

use super::path;
use crate::client::Client;
use crate::exit::Failure;
use crate::output;

/// Give up the lost data of a service, so that its tasks start empty
///
/// A task waits if its data were on a node that has been removed, or if its volume has vanished from its node's
/// disk. If you have a copy of the volume, use `swarm volume import --replace` instead. This command never deletes
/// files.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm service accept-loss db\n  \
    swarm service accept-loss --slot 2 db      # db.2 gets its data from the other replicas")]
pub(crate) struct AcceptLoss {
    /// Name or id
    service: String,
    /// Give up only the data of this slot
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    slot: Option<u32>,
    /// Start the tasks on this node, to which you have copied their folders; the tasks must be stopped or lost
    #[arg(long)]
    node: Option<String>,
}

impl AcceptLoss {
    /// Gives up the data, and names them.
    ///
    /// # Errors
    /// When the service has lost no data.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let target = format!("{}/accept-loss", path(&self.service));
        let slot = self.slot.map(|slot| slot.to_string());
        let given = [("slot", slot.as_deref()), ("node", self.node.as_deref())];
        let query: Vec<_> =
            given.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        let written: Written = client.post(&target, &query, &()).await?;
        written.warnings.iter().for_each(|it| output::warning(it));
        output::line(&self.service)
    }
}
