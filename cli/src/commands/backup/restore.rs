//! `swarm backup restore`: restores a cluster from a backup, with this machine as its first node.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value, json};
use swarm_file::blocking::Blocking;
use swarm_model::node::Availability;
use swarm_node::backup::omissions::Omissions;
use swarm_node::backup::restore::{RestoreOptions, Restored};
use swarm_node::backup::succession::Succession;
use swarm_node::backup::{self, BackupError, envelope};
use swarm_node::membership::interfaces;
use swarm_options::address::{self, LocalAddress};

use super::PassphraseFile;
use crate::client::{Client, Endpoint};
use crate::commands::recover;
use crate::exit::{Exit, Failure};
use crate::hosting::{addresses, backend, serving};
use crate::output::format::Format;
use crate::output::{inspect, line, note, warning};

/// Restore a cluster from a backup
///
/// This machine becomes a new node and the only manager. The cluster keeps its certificate authority, join tokens,
/// services and workers; changes made after the backup are lost. The data directory must be empty, and the whole
/// file is verified before anything is written. The workers in the backup follow the new manager automatically and
/// keep their tasks. The managers in the backup are excluded, and are fenced when they come back. Managers that
/// joined after the backup was made are not listed in it: make sure that those machines are turned off. The
/// command fails if the original cluster is still running, because the restored cluster would shut the original
/// cluster down.
///
/// From the target of scheduled backups, the command also restores the images and the lost volumes. With
/// --all-lost, it brings a whole site back on new machines. Repeat it to continue after an interruption.
///
/// To try out a backup, restore it on a machine that cannot reach the cluster. For a target, add --drill.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm backup restore --password-file ./secret /mnt/usb/cluster.swarmbak\n  \
    swarm backup restore --password-file ./secret --all-lost --nodes 2 s3://bucket/site7\n  \
    swarm backup restore --data-dir /tmp/a --advertise-addr 127.0.0.1 plain.swarmbak")]
pub(crate) struct Restore {
    /// The backup file, where - is stdin; or the directory or s3://BUCKET/PATH of scheduled backups
    #[arg(value_name = "FILE|TARGET")]
    from: PathBuf,
    #[command(flatten)]
    passphrase: PassphraseFile,
    /// Address for other nodes [default: the machine's address, if it has only one]
    #[arg(long, value_name = "IP|IFACE[:PORT]", value_parser = address::local)]
    advertise_addr: Option<LocalAddress>,
    /// UDP address to listen on for all traffic between nodes [default: 0.0.0.0:2377]
    #[arg(long, value_name = "IP|IFACE[:PORT]", value_parser = address::local)]
    listen_addr: Option<LocalAddress>,
    /// Whether the node accepts tasks: active, pause or drain
    #[arg(long, value_name = "WORD", default_value = "active")]
    availability: Availability,
    /// Restore even if the original cluster is still running; this shuts that cluster down
    #[arg(short, long)]
    force: bool,
    /// Run the node in this process
    #[arg(long)]
    foreground: bool,
    /// json (one line) or a template like '{{.Revision}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
    #[command(flatten)]
    site: super::site::SiteOptions,
}

impl Restore {
    /// Whether the node runs in this process.
    pub(crate) fn is_daemon(&self) -> bool {
        self.foreground
    }

    /// Checks the backup, restores it, and starts the node.
    ///
    /// # Errors
    /// The reason for the failure. If the restore succeeds but the daemon does not start, the node is kept. Other
    /// failures leave nothing behind.
    pub(crate) async fn run(self, data_dir: &Path) -> Result<(), Failure> {
        let is_target = self.site.is_target(&self.from)?;
        let mut result = None;
        if is_target && Succession::load(data_dir).is_some() {
            note("Continuing the restore that has begun in this data directory.");
            let client = Client::new(Endpoint::of_data_dir(data_dir));
            if client.get::<Value>("/v1/ping", &[]).await.is_ok() {
                return Box::pin(self.site.volumes(&client, data_dir)).await;
            }
        } else {
            result = Some(Box::pin(self.prepare(data_dir, is_target)).await?);
        }
        let announce = async |client: &Client| {
            result.iter().try_for_each(|(restored, lacks)| self.show(restored, lacks))?;
            if !is_target {
                return Ok(());
            }
            let volumes = Box::pin(self.site.volumes(client, data_dir)).await;
            if let (Err(failure), true) = (&volumes, self.foreground) {
                warning(&failure.message);
                return Ok(());
            }
            volumes
        };
        if self.foreground {
            return serving::in_foreground_kept(data_dir, announce).await;
        }
        let started = recover::start(data_dir).await;
        let client = started.map_err(|failure| stays(&failure, data_dir))?;
        serving::until_ready(&client).await;
        announce(&client).await
    }

    /// Fills the data directory.
    async fn prepare(
        &self,
        data_dir: &Path,
        is_target: bool,
    ) -> Result<(Restored, Omissions), Failure> {
        let (backup, site) = match is_target {
            true => {
                self.site.read(&self.from, &self.passphrase).await.map(|it| (it.0, Some(it.1)))?
            }
            false => (self.open()?, None),
        };
        let machine = interfaces::list().unwrap_or_default();
        let (listen, advertise) = (self.listen_addr.as_ref(), self.advertise_addr.as_ref());
        let decided = addresses::decide(listen, advertise, None, &machine)?;
        let missed_epochs = Box::pin(backend::survey(&backup, self.site.drill, self.force)).await?;
        let options = RestoreOptions {
            data_dir: data_dir.to_owned(),
            listen: decided.listen,
            advertise: decided.advertise,
            availability: self.availability,
            missed_epochs,
        };
        let view = backup.machine.view().clone();
        let restored = Blocking::Threads
            .run(move || backend::restore(&options, &backup, site.as_ref()))
            .await?;
        let lacks = if is_target {
            Omissions::unsaved(&view, &restored.lost)
        } else {
            Omissions::lost_by_restore(&view)
        };
        if !is_target {
            let advice = "their tasks wait for `swarm volume restore`, `swarm volume import --replace` or `swarm \
                          service accept-loss`";
            super::omissions::warn_of(&lacks, "the restored cluster lacks", advice, "load");
            super::omissions::warn_of_fleets(&view, "the restored hub lacks", "load");
        }
        if view.autolock.as_ref().is_some_and(|it| it.methods.is_some()) {
            warning(
                "autolock is on, with the key from the time of the backup: save what `swarm unlock-key` \
                 shows, and check `swarm autolock`",
            );
        }
        let mut hub = swarm_fleet::Hub::default();
        hub.advance(&view);
        if !self.site.drill && hub.fleets().next().is_some() {
            warning("all fleets are paused until `swarm fleet resume`: see `swarm fleet ls`");
        }
        Ok((restored, lacks))
    }

    /// Reads and verifies a backup file.
    fn open(&self) -> Result<backup::Backup, Failure> {
        let file = self.read()?;
        let opened = match &self.passphrase.read()? {
            Some(passphrase) => passphrase.open(&file),
            None => envelope::open(&file, None),
        };
        opened
            .and_then(|archive| backup::read(&archive))
            .map_err(|error| refused(&self.from, &error))
    }

    /// The bytes of the backup.
    fn read(&self) -> Result<Vec<u8>, Failure> {
        let read = if self.from.as_os_str() != "-" {
            std::fs::read(&self.from)
        } else if self.passphrase.is_stdin() {
            return Err(Failure::usage("stdin cannot have both the backup and its passphrase"));
        } else {
            let mut bytes = Vec::new();
            std::io::stdin().lock().read_to_end(&mut bytes).map(|_count| bytes)
        };
        read.map_err(|error| {
            let exit = match error.kind() {
                std::io::ErrorKind::NotFound => Exit::NotFound,
                _ => Exit::Failed,
            };
            Failure::new(exit, format!("cannot read {}: {error}", self.from.display()))
        })
    }

    fn show(&self, restored: &Restored, lacks: &Omissions) -> Result<(), Failure> {
        let object = json!({
            "NodeID": restored.prepared.node_id,
            "ClusterID": restored.prepared.cluster_id,
            "Epoch": restored.epoch.number,
            "Revision": restored.revision,
            "StateSha256": restored.state_sha256,
            "LeftOut": restored.lost,
            "Lacks": lacks,
        });
        let kind = if self.site.all_lost { "node" } else { "manager" };
        match &self.format {
            Some(format) if *format != Format::Table => return inspect::one(&object, format),
            Some(_) | None if self.site.drill => {
                return line(&format!(
                    "Restored: this node ({}) is the first manager of a drill, at revision {}.\n\
                     State verified: sha256 {}.",
                    restored.prepared.node_id, restored.revision, restored.state_sha256,
                ));
            }
            Some(_) | None => line(&format!(
                "Restored: this node ({}) is the first manager of epoch {}, at revision {}.\n\
                 State verified: sha256 {}.\n\
                 Former {kind}s excluded: {}. To add one again, run `swarm leave --force` \
                 on it, then `swarm join`.\n\
                 Their tasks may still run beside the replacements here: `swarm leave --force` stops \
                 them. That command also deletes the volumes on the former {kind}: save them first.",
                restored.prepared.node_id,
                restored.epoch,
                restored.revision,
                restored.state_sha256,
                restored.lost.len(),
            ))?,
        }
        recover::rotation_advice(restored.lost.len()).map_or(Ok(()), line)
    }
}

/// Adds a hint to `failure` that the restored node is kept. The node is kept because workers may already follow
/// it, and would otherwise be left without a cluster.
fn stays(failure: &Failure, data_dir: &Path) -> Failure {
    let dir = data_dir.display();
    let start = format!("start it with `swarm start --data-dir {dir}`");
    let hint = format!("{failure}; the node was restored: {start}");
    Failure::new(failure.exit, hint)
}

fn refused(path: &Path, error: &BackupError) -> Failure {
    let exit = match error {
        BackupError::Locked | BackupError::WrongPassphrase => Exit::Usage,
        BackupError::Foreign
        | BackupError::Truncated { .. }
        | BackupError::Altered { .. }
        | BackupError::Newer { .. }
        | BackupError::State(_)
        | BackupError::Crypto(_) => Exit::Failed,
    };
    Failure::new(exit, format!("{}: {error}; nothing was restored", path.display()))
}
