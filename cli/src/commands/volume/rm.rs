//! `swarm volume rm`: removes volumes with their data.

use clap::Args;
use swarm_model::kind::Kind;

use super::ls::Entry;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::commands::object;
use crate::exit::{Failure, for_each};
use crate::output::{line, note};

/// Remove volumes that no service uses, with their data
///
/// Deletes the data on all nodes, and names these nodes. A node that is down deletes the volume's data when it
/// comes back.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm volume rm pgdata")]
pub(crate) struct Rm {
    /// Names or ids
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
    /// Has no effect, since a volume in use is never removed; accepted for Docker scripts
    #[arg(short, long, hide = true)]
    force: bool,
    #[command(flatten)]
    guard: Guard,
}

impl Rm {
    /// Removes the volumes, and prints the name or id that was given for each.
    ///
    /// # Errors
    /// The first failure, like "not found" or "a service uses it". The other volumes are still removed.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        remove(client, &self.volumes, self.guard).await
    }
}

/// Removes volumes, and prints the name or id that was given for each. The nodes that delete data are named on
/// standard error.
///
/// # Errors
/// The first failure. The other volumes are still removed.
pub(super) async fn remove(
    client: &Client,
    references: &[String],
    mut guard: Guard,
) -> Result<(), Failure> {
    for_each(references, async |reference| {
        let path = object::path(Kind::Volume, &reference);
        // An error of this read is ignored, because the removal below reports the reason.
        let volume: Option<Entry> = client.get(&path, &[]).await.ok();
        guard.follow(&client.delete(&path, &guard.query(&[])).await?);
        line(&reference)?;
        if volume.as_ref().is_some_and(|it| it.status.backup.is_some()) {
            note("Its backups stay at their target. A restore needs their password.");
        }
        if let Some(volume) =
            volume.filter(|it| !it.status.nodes.is_empty() && it.spec.file_system.is_none())
        {
            note(&format!(
                "The data of {} are being deleted on {}.",
                volume.spec.name,
                volume.nodes().join(", ")
            ));
        }
        Ok(())
    })
    .await
}
