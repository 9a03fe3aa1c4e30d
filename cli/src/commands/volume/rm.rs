//! `swarm volume rm`: removes volumes with their data.

use clap::Args;
use swarm_model::kind::Kind;

use crate::client::Client;
use crate::commands::guard::Guard;
use crate::commands::object;
use crate::exit::Failure;

/// Remove volumes that no service uses, with their data
///
/// A node that is down deletes the volume's data when it comes back.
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
    /// Removes the volumes and prints each reference.
    ///
    /// # Errors
    /// The first failure, like "not found" or "a service uses it". The other volumes are removed.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        object::remove(client, Kind::Volume, &self.volumes, self.guard).await
    }
}
