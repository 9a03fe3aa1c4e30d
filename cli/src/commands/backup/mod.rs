//! `swarm backup`: saves the whole cluster to a file and restores it.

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

/// Save the cluster's state and keys to a file, and restore them
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  \
    swarm backup create --passphrase-file ./secret /mnt/usb/\n  \
    swarm backup restore --passphrase-file ./secret --data-dir /var/lib/swarm /mnt/usb/x.swarmbak")]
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
