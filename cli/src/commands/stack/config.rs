//! `swarm stack config`: shows Compose files merged into one.

use clap::Args;

use super::sources::Sources;
use crate::exit::Failure;
use crate::output::exact;

/// Show Compose files merged into one
///
/// Merges the given files and all files that they include or extend, and replaces variables by their values. Needs
/// no node.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    swarm stack config -c compose.yaml -c production.yaml")]
pub(crate) struct Config {
    #[command(flatten)]
    sources: Sources,
    /// Keep variables as they are
    #[arg(long)]
    skip_interpolation: bool,
}

impl Config {
    /// Prints the file.
    ///
    /// # Errors
    /// When the files have mistakes. The message lists all mistakes with their lines.
    pub(super) fn run(self) -> Result<(), Failure> {
        exact(self.sources.merged(!self.skip_interpolation)?.trim_end())
    }
}
