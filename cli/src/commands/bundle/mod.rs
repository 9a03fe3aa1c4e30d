//! `swarm bundle`: carries releases to sites without a link, and their receipts back.

mod apply;
mod create;
mod medium;
mod receipts;

use clap::Subcommand;

pub(crate) use self::apply::write_receipt;
use crate::client::Client;
use crate::exit::Failure;

/// Carry releases to sites without a link
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:\n  swarm bundle create --sites kind==ship -o /media/usb")]
pub(crate) enum Bundle {
    Create(create::Create),
    Apply(apply::Apply),
    Receipts(receipts::Receipts),
}

impl Bundle {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// When the node refuses, or the medium fails.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Create(command) => Box::pin(command.run(client)).await,
            Self::Apply(command) => Box::pin(command.run(client)).await,
            Self::Receipts(command) => Box::pin(command.run(client)).await,
        }
    }
}
