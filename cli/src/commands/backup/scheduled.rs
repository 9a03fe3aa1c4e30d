//! `swarm backup update`, `now` and `ls`: the scheduled backups of the cluster.

use clap::Subcommand;
use swarm_native::types::BackupPassword;

use crate::client::Client;
use crate::commands::volume::backup::{RunOptions, list};
use crate::commands::volume::backup_options::{BackupOptions, check_target};
use crate::exit::Failure;
use crate::output::list::{Column, Cut, Row, ShowOptions, show};

const BASE: &str = "/v1/backup";

#[derive(Debug, Subcommand)]
pub(crate) enum Scheduled {
    /// Set up scheduled backups of the cluster's state, keys and images
    ///
    /// Volumes and folders have their own settings: see `swarm volume update`.
    #[command(after_help = "Example:\n  swarm backup update --backup-to s3://bucket/site7")]
    Update(Box<BackupOptions>),
    /// Make the scheduled backup of the cluster now
    #[command(after_help = "Example:\n  swarm backup now")]
    Now(RunOptions),
    /// List the backups of the cluster at their target
    #[command(visible_alias = "list", after_help = "Example:\n  swarm backup ls")]
    Ls(ShowOptions),
    /// Show the passwords of the backups of the cluster, of volumes and of folders, including former ones
    #[command(after_help = "Example:\n  swarm backup passwords")]
    Passwords(ShowOptions),
}

const COLUMNS: [Column; 4] = [
    ("Directory", "DIRECTORY", Cut::No),
    ("Targets", "TARGETS", Cut::No),
    ("Since", "SINCE", Cut::No),
    ("Password", "PASSWORD", Cut::No),
];

impl Row for BackupPassword {
    const KEY: &str = "Password";

    fn cell(&self, field: &str) -> Option<String> {
        (field == "Since").then(|| crate::clock::local(self.since))
    }
}

impl Scheduled {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Update(options) => {
                if options.apply(client, BASE, Default::default()).await? {
                    check_target(client, BASE).await;
                }
                Ok(())
            }
            Self::Passwords(options) => {
                let all: Vec<BackupPassword> =
                    client.post("/v1/backup/passwords", &[], &serde_json::json!({})).await?;
                show(&all, &COLUMNS, &options)
            }
            Self::Now(options) => options.run(client, BASE).await,
            Self::Ls(show) => list(client, BASE, &show).await,
        }
    }
}
