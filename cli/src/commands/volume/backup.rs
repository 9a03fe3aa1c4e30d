//! `swarm volume backup now`, `backup ls` and `snapshot`: make and list the copies of a volume.

use std::time::Duration;

use clap::Args;
use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::units::Bytes;
use swarm_native::types::{
    BackupRun, BackupSettings, RestorePoint, RestorePoints, SnapshotRequest, Verdict,
};

use crate::client::Client;
use crate::clock;
use crate::commands::object;
use crate::exit::Failure;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};
use crate::output::{line, note, warning};

/// The node has the time limits of each step.
pub(super) const PATIENCE: Duration = Duration::from_secs(7 * 24 * 3600);

const COLUMNS: [Column; 7] = [
    ("Name", "NAME", Cut::No),
    ("Kind", "KIND", Cut::No),
    ("Time", "TIME", Cut::No),
    ("Host", "NODE", Cut::No),
    ("Slots", "SLOTS", Cut::No),
    ("Bytes", "SIZE", Cut::No),
    ("Target", "TARGET", Cut::No),
];

/// The API's path for the backups of a volume.
pub(super) fn base(volume: &str) -> String {
    object::path(Kind::Volume, volume) + "/backup"
}

impl Row for RestorePoint {
    const KEY: &str = "Name";

    fn cell(&self, field: &str) -> Option<String> {
        match field {
            "Kind" if self.by_name_only && !self.repository.is_empty() => {
                Some(format!("{} (other id)", self.kind))
            }
            "Time" => Some(clock::local(self.time)),
            "Slots" => Some(Vec::from_iter(self.slots.iter().map(u32::to_string)).join(",")),
            "Bytes" => Some(self.bytes.map(|it| Bytes(it).to_string()).unwrap_or_default()),
            _ => None,
        }
    }
}

#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct RunOptions {
    /// Read all stored data back afterwards, and fail on any problem
    #[arg(long)]
    check: bool,
    /// Start anew if the earlier backups have vanished from the target
    #[arg(long)]
    init: bool,
}

impl RunOptions {
    pub(crate) async fn run(self, client: &Client, base: &str) -> Result<(), Failure> {
        let options = BackupRun { check: self.check, init: self.init };
        let mut made: RestorePoints =
            client.post_within(&format!("{base}/points"), &[], &options, PATIENCE).await?;
        let fault = made.warnings.pop_if(|_| self.check);
        print(made)?;
        fault.map_or(Ok(()), |it| Err(Failure::failed(it)))
    }
}

fn print(mut made: RestorePoints) -> Result<(), Failure> {
    made.warnings.iter().for_each(|it| warning(it));
    made.points.dedup_by_key(|it| it.name.clone());
    made.points.iter().try_for_each(|it| line(&it.name))
}

/// Lists what is below the API's path `base`.
pub(crate) async fn list(client: &Client, base: &str, show: &ShowOptions) -> Result<(), Failure> {
    // Only administrators see the settings, and a refusal would be an entry in the audit log.
    let is_admin = async || {
        let verdict =
            client.get::<Verdict>("/v1/can-i", &[("verb", "delete"), ("resource", "node")]).await;
        verdict.is_ok_and(|it| it.allowed)
    };
    if show.is_for_people()
        && is_admin().await
        && let Ok(set) = client.get::<BackupSettings>(&format!("{base}/policy"), &[]).await
        && set.target.is_some()
    {
        let [target, schedule, zone, keep] =
            [set.target, set.schedule, set.time_zone, set.keep].map(Option::unwrap_or_default);
        let second = set.second_target.map(|it| format!(", {it}")).unwrap_or_default();
        let origin = if set.is_inherited { "   (from the default)" } else { "" };
        note(&format!(
            "Target: {target}{second}   Schedule: {schedule} ({zone})   Keep: {keep}{origin}"
        ));
        set.error.iter().for_each(|it| warning(&format!("the last run: {it}")));
    }
    let found: RestorePoints = client.get(&format!("{base}/points"), &[]).await?;
    list::show(&found.points, &COLUMNS, show)?;
    if found.warnings.is_empty() { Ok(()) } else { Err(Failure::failed(found.warnings.join("; "))) }
}

/// Back up a volume now
///
/// Uses the settings of `swarm volume update`. The backup goes on if the command is interrupted.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm volume backup now --check pgdata")]
pub(crate) struct Now {
    /// Name or id, or the absolute path of a folder
    pub(super) volume: String,
    #[command(flatten)]
    pub(super) options: RunOptions,
}

/// List the backups and snapshots of a volume
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm volume backup ls pgdata")]
pub(crate) struct Backups {
    /// Name or id, or the absolute path of a folder
    pub(super) volume: String,
    #[command(flatten)]
    pub(super) show: ShowOptions,
}

/// Copy volumes on their own nodes, as of one instant
///
/// The writing tasks are frozen for a moment. A snapshot is lost with its node, and is removed with its volume.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm volume snapshot --name before-upgrade pgdata\n  \
    swarm volume snapshot --rm before-upgrade pgdata")]
pub(crate) struct Snapshot {
    /// Names or ids
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
    /// The name of the snapshot [default: the time]
    #[arg(long)]
    name: Option<String>,
    /// Remove this snapshot instead
    #[arg(long, value_name = "NAME", conflicts_with = "name")]
    rm: Option<Name>,
}

impl Snapshot {
    pub(super) async fn run(mut self, client: &Client) -> Result<(), Failure> {
        let path = |volume: &str| object::path(Kind::Volume, volume) + "/snapshots";
        if let Some(name) = self.rm {
            for volume in &self.volumes {
                print(client.remove(&format!("{}/{name}", path(volume)), &[]).await?)?;
            }
            return Ok(());
        }
        let request = SnapshotRequest { name: self.name, with: self.volumes.split_off(1) };
        print(client.post_within(&path(&self.volumes[0]), &[], &request, PATIENCE).await?)
    }
}
