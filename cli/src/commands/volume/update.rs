//! `swarm volume update`: sets up the backups of a volume.

use clap::Args;
use swarm_manifest::duration;
use swarm_model::backup::BackupMode;
use swarm_native::types::BackupSettings;

use super::backup_options::BackupOptions;
use crate::client::Client;
use crate::exit::Failure;

/// Set up scheduled backups of a volume
///
/// The first backup starts at once. Options that are left out keep their values, also across deploys.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm volume update pgdata --backup-to box2\n  \
    swarm volume update pgdata --backup-to s3://bucket/site7 --backup-schedule '0 * * * *'")]
pub(crate) struct Update {
    /// Name or id
    volume: String,
    #[command(flatten)]
    options: BackupOptions,
    /// Run this shell command in each task that writes to the volume first; '' removes it
    #[arg(long, value_name = "COMMAND")]
    backup_pre: Option<String>,
    /// Freeze the writing tasks while the last changes are copied (the default)
    #[arg(long, group = "mode")]
    backup_freeze: bool,
    /// Stop the tasks while the last changes are copied
    #[arg(long, group = "mode")]
    backup_stop: bool,
    /// Make no copy, and read the files while they may change
    #[arg(long, group = "mode")]
    backup_live: bool,
    /// wait, or restore:TIME to restore the last backup elsewhere once the node is silent that long. The tasks
    /// stop if their node is without a quorum for that time [default: wait]
    #[arg(long, value_name = "ACTION", value_parser = node_loss)]
    on_node_loss: Option<u64>,
}

fn node_loss(text: &str) -> Result<u64, String> {
    match text.split_once(':') {
        None if text == "wait" => Ok(0),
        Some(("restore", time)) => Ok(duration::millis(duration::parse(time)?).max(1)),
        _ => Err("write wait, or a time like restore:10m".to_owned()),
    }
}

impl Update {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let modes = [
            (self.backup_freeze, BackupMode::Freeze),
            (self.backup_stop, BackupMode::Stop),
            (self.backup_live, BackupMode::Live),
        ];
        let mode = modes.into_iter().find(|it| it.0).map(|it| it.1);
        let new = BackupSettings {
            mode,
            pre: self.backup_pre,
            restore_after_ms: self.on_node_loss,
            ..BackupSettings::default()
        };
        self.options.apply(client, &super::backup::base(&self.volume), new).await
    }
}
