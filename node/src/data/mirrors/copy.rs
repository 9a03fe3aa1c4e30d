//! Connects an open copy with Raft. Records and proposals have loops of their own, because a mount or a flush
//! can wait for them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use swarm_mirror::process::{Client, Placement};
use swarm_mirror::protocol::Proposal;
use swarm_mirror::stream::{Peer, PublicKey};
use swarm_mirror::volume::{ABANDONED, Status};
use swarm_model::id::ObjectId;
use swarm_model::mirror::{CopyReport, MirrorStep};
use swarm_model::view::View;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::part::{Failure, Volume, on_thread};
use super::{mount, process, upkeep};

/// The least time between two statuses. A repair changes them with each region.
const GATHER: Duration = Duration::from_millis(20);
/// The pause before a proposal or a lost connection is tried again.
const RETRY: Duration = Duration::from_millis(200);
/// The process forgets a daemon that has ended after this time.
const WATCH: Duration = Duration::from_secs(3600);
/// How often the floor of a volume is raised while it is written.
const PROGRESS: Duration = Duration::from_secs(60);

/// Serves this node's copy of `set`. Returns once the volume is a plain directory again.
///
/// # Errors
/// When the copy has failed. It is closed then.
pub(super) async fn keep(volume: &Volume, set: ObjectId) -> Result<(), Failure> {
    let client = process::client(&volume.node, volume.id, set);
    loop {
        let (placement, first) = open(volume, set, &client).await?;
        let (statuses, reports) = (watch::Sender::new(first), watch::Sender::new(None));
        let connection = async {
            tokio::select! {
                lost = deliver(volume, set, &client, placement) => lost,
                lost = follow(volume, set, &client, &statuses) => lost,
            }
        };
        let wanted = async {
            futures::future::join4(
                propose(volume, set, statuses.subscribe(), |it| it.proposal, Duration::ZERO),
                propose(volume, set, statuses.subscribe(), |it| it.progress, PROGRESS),
                report(volume, reports.subscribe()),
                upkeep::stand_by(volume, &client),
            )
            .await
        };
        let ended = tokio::select! {
            Err(Failure(error)) = connection => {
                tracing::warn!(volume_id = %volume.id, error, "the mirror process does not answer");
                None
            }
            ended = upkeep::tend(volume, set, &client, statuses.subscribe(), &reports) => Some(ended),
            _ = wanted => None,
        };
        match ended {
            Some(Ok(upkeep::End::Converted(plain))) => return plain.install(volume, set).await,
            Some(Ok(upkeep::End::Failed(why))) => {
                return mount::close(volume, set).await.and(Err(why));
            }
            Some(Err(_)) | None => sleep(RETRY).await,
        }
    }
}

/// Starts the process unless it runs, and gives it the copy.
async fn open(
    volume: &Volume,
    set: ObjectId,
    client: &Client,
) -> Result<(Placement, Status), Failure> {
    let asked = client.clone();
    if !on_thread(move || asked.is_running()).await? {
        mount::revoke(volume, set).await?;
    }
    let _turn = volume.node.process.lock().await;
    let own = placement(volume, set, &volume.node.consensus.view());
    let Some(own) = own else { return std::future::pending().await };
    let (node, client) = (volume.node.clone(), client.clone());
    let open = move || {
        if !client.is_running()? {
            process::start(&node)?;
        }
        Ok::<_, Failure>((own.clone(), client.update(own)?))
    };
    on_thread(open).await
}

/// `None` if this node has no copy in `set`.
fn placement(volume: &Volume, set: ObjectId, view: &View) -> Option<Placement> {
    let mirror = view.mirrors.get(&volume.id)?;
    let copies = mirror.set.as_ref().filter(|it| it.id == set)?;
    let others = copies.holders.iter().filter(|(node, _)| **node != volume.node.id);
    let peers = others.filter_map(|(node, holder)| {
        let address = process::address(view.nodes.get(node)?.status.addr.parse().ok()?);
        let key = &mirror.reports.get(node).filter(|it| !it.key.is_empty())?.key;
        Some((holder.copy, Peer { address, key: PublicKey(key.clone()) }))
    });
    let (id, record) = (copies.holders.get(&volume.node.id)?.copy, copies.record.clone());
    Some(Placement { directory: volume.dir(), id, record, peers: BTreeMap::from_iter(peers) })
}

/// Passes each new record and address to the process.
async fn deliver(
    volume: &Volume,
    set: ObjectId,
    client: &Client,
    mut known: Placement,
) -> Result<Infallible, Failure> {
    let mut views = volume.node.consensus.cluster_views();
    loop {
        if let Some(new) = placement(volume, set, &views.newest()).filter(|it| *it != known) {
            known = new.clone();
            let client = client.clone();
            on_thread(move || client.update(new)).await?;
        } else if views.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// Publishes each status.
async fn follow(
    volume: &Volume,
    set: ObjectId,
    client: &Client,
    statuses: &watch::Sender<Status>,
) -> Result<Infallible, Failure> {
    loop {
        let (known, client) = (statuses.borrow().clone(), client.clone());
        volume.node.statuses.send_modify(|all| drop(all.insert(volume.id, (set, known.clone()))));
        if !known.has_lease {
            volume.node.holds.set_served(volume.id, false);
        }
        sleep(GATHER).await;
        let patience = if known.has_device && !known.has_lease { ABANDONED / 5 } else { WATCH };
        statuses.send_replace(on_thread(move || client.watch(Some(&known), patience)).await?);
    }
}

/// Proposes what `wish` finds in the status, each time after `delay`.
async fn propose(
    volume: &Volume,
    set: ObjectId,
    mut statuses: watch::Receiver<Status>,
    wish: fn(&Status) -> Option<Proposal>,
    delay: Duration,
) {
    while statuses.wait_for(|it| wish(it).is_some()).await.is_ok() {
        sleep(delay).await;
        let Some(proposal) = wish(&statuses.borrow()) else { continue };
        if let Err(error) = volume.tell(MirrorStep::Change(set, proposal)).await {
            tracing::debug!(volume_id = %volume.id, error, "cannot change the record of the copies yet");
        }
        drop(timeout(RETRY, statuses.wait_for(|it| wish(it) != Some(proposal))).await);
    }
}

/// Keeps the cluster's record of this copy's state up to date.
async fn report(volume: &Volume, mut reports: watch::Receiver<Option<CopyReport>>) {
    let mut views = volume.node.consensus.cluster_views();
    loop {
        let mirror = views.newest().mirrors.get(&volume.id).cloned();
        let known = mirror.as_ref().and_then(|it| it.reports.get(&volume.node.id));
        let new = reports.borrow_and_update().clone().filter(|it| Some(it) != known);
        if let Some(new) = new {
            volume.tell(MirrorStep::Report(new)).await.ok();
            sleep(RETRY).await;
            continue;
        }
        tokio::select! {
            Ok(()) = views.changed() => {}
            Ok(()) = reports.changed() => {}
            else => return,
        }
    }
}
