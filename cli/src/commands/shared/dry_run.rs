//! `--dry-run`, for commands that have a formatted output only as a preview.

use clap::Args;

use crate::output::format::Format;

// The options that turn a command into its `swarm plan`.
#[derive(Debug, Args)]
#[command(next_help_heading = "Preview")]
pub(crate) struct DryRun {
    /// Show what would change, as `swarm plan` does, but change nothing
    #[arg(long = "dry-run", id = "dry_run")]
    pub(crate) is_set: bool,
    /// With --dry-run: table, json (one line) or a template
    #[arg(long, value_name = "FORMAT", requires = "dry_run")]
    pub(crate) format: Option<Format>,
}
