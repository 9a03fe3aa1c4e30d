//! `swarm backup update`, `now` and `ls`: the scheduled backups of the cluster.

use clap::Subcommand;

use crate::client::Client;
use crate::commands::volume::backup::{RunOptions, list};
use crate::commands::volume::backup_options::BackupOptions;
use crate::exit::Failure;
use crate::output::list::ShowOptions;

const BASE: &str = "/v1/backup";

#[derive(Debug, Subcommand)]
pub(crate) enum Scheduled {
    /// Set up scheduled backups of the cluster's state, keys and images
    ///
    /// Each volume has its own settings: see `swarm volume update`.
    #[command(after_help = "Example:\n  swarm backup update --backup-to s3://bucket/site7")]
    Update(Box<BackupOptions>),
    /// Make the scheduled backup of the cluster now
    #[command(after_help = "Example:\n  swarm backup now")]
    Now(RunOptions),
    /// List the backups of the cluster at their target
    #[command(visible_alias = "list", after_help = "Example:\n  swarm backup ls")]
    Ls(ShowOptions),
}

impl Scheduled {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Update(options) => options.apply(client, BASE, Default::default()).await,
            Self::Now(options) => options.run(client, BASE).await,
            Self::Ls(show) => list(client, BASE, &show).await,
        }
    }
}
