//! `swarm backup`: backs up the cluster, and restores it.

mod create;
mod omissions;
mod passphrase;
mod restore;
mod scheduled;
mod site;

use clap::Subcommand;

use crate::args::Global;
use crate::exit::Failure;
pub(crate) use passphrase::PassphraseFile;

/// Back up the cluster to a file or on a schedule, and restore it or a lost site
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  \
    swarm backup update --backup-to s3://bucket/site7\n  \
    swarm backup create --password-file ./secret /mnt/usb/\n  \
    swarm backup restore --password-file ./secret --data-dir /var/lib/swarm /mnt/usb/x.swarmbak")]
pub(crate) enum Backup {
    Create(create::Create),
    Restore(Box<restore::Restore>),
    #[command(flatten)]
    Scheduled(scheduled::Scheduled),
}

impl Backup {
    /// Whether a node runs in this process.
    pub(crate) fn is_daemon(&self) -> bool {
        match self {
            Self::Create(_) | Self::Scheduled(_) => false,
            Self::Restore(command) => command.is_daemon(),
        }
    }

    /// Runs the command.
    ///
    /// # Errors
    /// The reason for the failure. No incomplete file or directory is left behind.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Scheduled(command) => Box::pin(command.run(&global.client()?)).await,
            Self::Create(command) => command.run(&global.client()?).await,
            Self::Restore(command) => Box::pin(command.run(&global.data_dir()?)).await,
        }
    }
}
