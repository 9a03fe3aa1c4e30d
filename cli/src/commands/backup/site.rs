//! The part of `swarm backup restore` that concerns scheduled backups: the target, new machines, and volumes.

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use clap::Args;
use swarm_data::{choice, holders};
use swarm_file::blocking::Blocking;
use swarm_gate::backup_target;
use swarm_model::backup::BackupKeys;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::node::{Reachability, Role};
use swarm_model::view::View;
use swarm_native::types::{
    BackupAnswer, NodeEntry, NodeUpdate, RestoreRequest, Restoring, TransferStatus, Written,
};
use swarm_node::backup::site::{Site, SiteRequest};
use swarm_node::backup::succession::Succession;
use swarm_node::backup::{self, Backup};
use swarm_options::timestamp;

use super::PassphraseFile;
use crate::client::Client;
use crate::clock;
use crate::commands::join_token;
use crate::commands::volume::backup_options::S3Options;
use crate::exit::Failure;
use crate::hosting::serving;
use crate::output::{note, warning};

const POLL: Duration = Duration::from_millis(250);
/// The time limit of a request that reads the target or the whole state.
const PATIENCE: Duration = Duration::from_secs(600);

#[derive(Debug, Args)]
#[command(next_help_heading = "Options for a target")]
pub(super) struct SiteOptions {
    /// The workers are lost too: exclude them, and restore their volumes
    #[arg(long)]
    pub(super) all_lost: bool,
    /// Only try the restore: the restored cluster is a separate one, and writes nothing to the targets
    #[arg(long, requires = "all_lost", conflicts_with = "force")]
    pub(super) drill: bool,
    /// Wait until this many nodes are ready before the volumes are placed [default: 1]
    #[arg(long, value_name = "NUMBER")]
    nodes: Option<usize>,
    /// The last backups up to this time, like 14:00, '2026-01-31 14:00' or 2h (ago)
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// The backup of the cluster with this name
    #[arg(long = "from", value_name = "NAME")]
    name: Option<String>,
    /// Only backups of the cluster that a hub knows by this number
    #[arg(long, hide = true)]
    cluster: Option<u64>,
    #[command(flatten)]
    s3: S3Options,
}

impl SiteOptions {
    /// Whether `from` is a target, and not a file.
    pub(super) fn is_target(&self, from: &Path) -> Result<bool, Failure> {
        let is_target = from.starts_with("s3:") || from.is_dir();
        if !is_target
            && (self.all_lost || self.nodes.is_some() || self.at.is_some() || self.name.is_some())
        {
            let from = from.display();
            return Err(Failure::usage(format!(
                "these options need a directory or s3://BUCKET/PATH, and {from} is neither"
            )));
        }
        Ok(is_target)
    }

    pub(super) async fn read(
        &self,
        from: &Path,
        password: &PassphraseFile,
    ) -> Result<(Backup, Site), Failure> {
        let is_bucket = from.starts_with("s3:");
        let place =
            from.canonicalize().ok().filter(|_| !is_bucket).unwrap_or_else(|| from.to_owned());
        let place = place.to_string_lossy();
        let target =
            backup_target::parse(&place, self.s3.endpoint.as_deref(), self.s3.region.as_deref());
        let missing =
            || Failure::usage("give the password of the cluster's backups with --password-file");
        let mut keys = BackupKeys {
            password: password.read()?.ok_or_else(missing)?.words.trim().to_owned(),
            ..BackupKeys::default()
        };
        if is_bucket {
            let missing = || Failure::usage("give the key for S3 with --s3-credentials-file");
            (keys.access_key, keys.secret_key) = self.s3.credentials()?.ok_or_else(missing)?;
        }
        let at = self.at.as_ref().map(|it| timestamp::parse_end(it, clock::now(), &clock::zone()));
        let (target, at) =
            (target.map_err(Failure::usage)?, at.transpose().map_err(Failure::usage)?);
        let request = SiteRequest {
            target,
            keys,
            at,
            name: self.name.clone(),
            cluster: self.cluster,
            is_whole: self.all_lost,
            is_drill: self.drill,
            now: clock::now(),
        };
        let read = Blocking::Threads.run(move || request.read()).await;
        let (backup, site) =
            read.map_err(|why| Failure::failed(format!("{place}: {why}; nothing was restored")))?;
        let time = clock::local(backup.manifest.created_at);
        note(&format!("Restoring the cluster as of {time}."));
        if self.drill {
            note(
                "This is a drill: the restored cluster has its own CA, and makes no backups. It has no floating \
                 addresses, hub, sites, alert channels or log sinks.",
            );
        } else {
            note(&format!(
                "The restored cluster continues the backups at {place}; with --drill, it would not."
            ));
        }
        site.warnings.iter().for_each(|it| warning(it));
        Ok((backup, site))
    }

    /// Restores the lost volumes. Data that exist are never replaced, so this can be repeated.
    pub(super) async fn volumes(&self, client: &Client, data_dir: &Path) -> Result<(), Failure> {
        let unreadable = || {
            Failure::failed("the progress of the restore is unreadable: use `swarm volume restore`")
        };
        let mut succession = Succession::load(data_dir).ok_or_else(unreadable)?;
        succession.damage.iter().for_each(|it| warning(it));
        self.wait_for_nodes(client).await?;
        let view = settled(client).await?;
        while let Some((heir, labels_add)) = succession.next_heir(&view) {
            if !labels_add.is_empty() {
                let update = NodeUpdate { labels_add, ..NodeUpdate::default() };
                client
                    .post::<_, Written>(&format!("/v1/nodes/{heir}/update"), &[], &update)
                    .await?;
            }
            succession
                .save(data_dir)
                .map_err(|why| Failure::failed(format!("cannot note the progress: {why}")))?;
        }
        let mut due = VecDeque::from(succession.due(&view));
        while let Some((lost, ids)) = due.pop_front() {
            let names = Vec::from_iter(ids.iter().map(|it| holders::name(&view, *it)));
            let client = &client.clone().within(holders::namespace(&view, ids[0]));
            if let Err(failure) =
                restore(client, &succession, (lost, &ids), &names.join(", ")).await
            {
                warning(&format!("volume {} is not restored: {failure}", names.join(", ")));
                if failure.to_string().contains(choice::SPLIT_RUN) {
                    continue;
                }
                // A folder that needs a user's help must not keep the other data away.
                let (volumes, folders): (Vec<ObjectId>, Vec<_>) =
                    ids.iter().partition(|it| view.objects.contains_key(*it));
                let parts = [volumes].into_iter().chain(folders.into_iter().map(|it| vec![it]));
                due.extend(
                    parts.filter(|it| (1..ids.len()).contains(&it.len())).map(|it| (lost, it)),
                );
            }
        }
        let view = settled(client).await?;
        for name in succession.unsaved(&view) {
            warning(&format!(
                "{name} has no backups: its tasks wait for its data, or for `swarm service accept-loss`"
            ));
        }
        if succession.former.iter().any(|it| view.nodes.contains_key(&it.id)) {
            note(
                "The workers keep their volumes. If one is lost, use `node rm --force` and `volume restore`.",
            );
        }
        if !succession.due(&view).is_empty() {
            return Err(Failure::failed(
                "the cluster runs, but tasks wait for their volumes: remove the cause, and repeat this command",
            ));
        }
        Succession::finish(data_dir);
        note("All lost volumes that have backups are restored.");
        Ok(())
    }

    async fn wait_for_nodes(&self, client: &Client) -> Result<(), Failure> {
        let (wanted, mut token) =
            (self.nodes.unwrap_or(1), Some(serving::token(client, "worker").await?));
        let is_ready = |it: &&NodeEntry| {
            it.node.status.reachability == Reachability::Ready && it.node.spec.role != Role::Witness
        };
        while client.get::<Vec<NodeEntry>>("/v1/nodes", &[]).await?.iter().filter(is_ready).count()
            < wanted
        {
            if let Some(token) = token.take().filter(|_| wanted > 1) {
                note(&format!(
                    "Waiting until {wanted} nodes are ready. {}",
                    join_token::text(&token)
                ));
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}

/// The cluster's state, once the transfers have ended that an earlier command or the leader has begun.
async fn settled(client: &Client) -> Result<View, Failure> {
    loop {
        let answer: BackupAnswer =
            client.post_within("/v1/backup", &[], &serde_json::json!({}), PATIENCE).await?;
        let read = backup::read(answer.archive.as_slice())
            .map_err(|it| Failure::failed(it.to_string()))?;
        let view = read.machine.view();
        let Some(open) = view
            .transfers
            .values()
            .find(|it| it.result().is_none() && view.nodes.contains_key(&it.to))
        else {
            return Ok(view.clone());
        };
        ended(&client.clone().everywhere(), open.id).await?;
    }
}

/// Waits only for the data: their tasks may depend on a service whose volume comes later.
async fn ended(client: &Client, id: ObjectId) -> Result<TransferStatus, Failure> {
    loop {
        tokio::time::sleep(POLL).await;
        let transfer: TransferStatus = client.get(&format!("/v1/transfers/{id}"), &[]).await?;
        if matches!(transfer.state.as_str(), "complete" | "failed") {
            return Ok(transfer);
        }
    }
}

async fn restore(
    client: &Client,
    succession: &Succession,
    (lost, ids): (NodeId, &[ObjectId]),
    names: &str,
) -> Result<(), Failure> {
    let mut request = RestoreRequest {
        at: succession.at,
        lost_on: Some(lost),
        epoch: succession.epoch,
        node: succession.heir(lost).map(|it| it.to_string()),
        with: ids[1..].iter().map(ToString::to_string).collect(),
        ..RestoreRequest::default()
    };
    let begun: Restoring = loop {
        let begun = client
            .post_within(&format!("/v1/volumes/{}/restore", ids[0]), &[], &request, PATIENCE)
            .await;
        if begun.is_ok() || request.node.take().is_none() {
            break begun?;
        }
    };
    begun.warnings.iter().for_each(|it| warning(it));
    let times = Vec::from_iter(begun.points.iter().map(|it| clock::local(it.time)));
    note(&format!("Restoring volume {names} as of {}.", times.join(", ")));
    for id in begun.transfers {
        let transfer = ended(client, id).await?;
        if transfer.state == "failed" {
            return Err(Failure::failed(transfer.error));
        }
    }
    Ok(())
}
