//! `swarm volume prune`: removes unused volumes with their data.

use clap::Args;

use super::ls::{Entry, all};
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::exit::Failure;
use crate::output::{line, terminal};

/// Remove unused volumes with their data
///
/// Keeps volumes that a service uses or would use after a rollback, volumes of Kubernetes claims, and volumes with
/// driver options. Shows what would be deleted, and asks for confirmation.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm volume prune\n  swarm volume prune --force")]
pub(crate) struct Prune {
    /// Has no effect, since named volumes are always included; accepted for Docker scripts
    #[arg(short, long, hide = true)]
    all: bool,
    /// Do not ask
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    guard: Guard,
}

impl Prune {
    /// Removes the volumes and shows them.
    ///
    /// # Errors
    /// When the user does not confirm, or a volume has come into use in the meantime. In the latter case, the
    /// other volumes are still removed.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let is_unused = |Entry { spec, status, .. }: &Entry| {
            status.services.is_empty()
                && status.claimed_by.is_none()
                && !status.removing
                && spec.file_system.is_none()
        };
        let mut volumes = all(client, None, false).await?;
        volumes.retain(is_unused);
        if volumes.is_empty() {
            return line("There are no unused volumes.");
        }
        if !self.force {
            for volume in &volumes {
                let nodes = volume.nodes();
                let data = if nodes.is_empty() { "no data".to_owned() } else { nodes.join(", ") };
                line(&format!("{} ({data})", volume.spec.name))?;
            }
            confirm(volumes.len())?;
        }
        let names: Vec<String> =
            volumes.into_iter().map(|volume| volume.spec.name.to_string()).collect();
        super::rm::remove(client, &names, self.guard).await
    }
}

fn confirm(count: usize) -> Result<(), Failure> {
    if !terminal::is_input() {
        return Err(Failure::usage(
            "nothing was removed: add --force to delete these volumes without confirmation",
        ));
    }
    let what = if count == 1 { "this volume" } else { "these volumes" };
    match terminal::confirm(&format!("Delete {what} and all data?"))? {
        true => Ok(()),
        false => Err(Failure::failed("nothing was removed")),
    }
}
