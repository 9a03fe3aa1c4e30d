//! The periodic work of a member: it maintains its peers' addresses, the manager keys and its certificate
//! ([`crate::membership::certificate`]), and removes old logs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_model::backoff::Backoff;
use swarm_model::node::Role;
use swarm_model::view::View;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::{frame, task};
use swarm_raft::pacing;

use crate::config::{self, Peers};
use crate::core::Core;
use crate::keys::ManagerKeys;
use crate::membership::certificate::{self, Reaction};
use crate::membership::key_distribution::other_managers;
use crate::membership::{authority, known_peers, removal_notice, sealing};

/// Interval for checking keys and certificate. The check is periodic because setting the clock may make a
/// certificate expire at any time.
const LOOK: Duration = Duration::from_secs(5);
/// The initial and the maximum delay before a failed check is repeated. The delay doubles after each failure.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));
/// After a peer has refused this node's certificate as expired, this node renews the certificate. It then waits
/// this long before it reacts to further refusals, so that the other nodes have time to accept the new
/// certificate.
const PROBATION: Duration = Duration::from_secs(30);
/// Time limit for one call to another manager.
const DEADLINE: Duration = Duration::from_secs(5);

/// Runs until cancelled. `peers` has the addresses that are stored on disk. The mesh and gossip already know these
/// addresses.
pub(crate) async fn run(core: Arc<Core>, peers: Peers) {
    let cancel = core.tasks.token();
    tokio::select! {
        () = cancel.cancelled() => {}
        () = follow_members(&core, peers) => {}
        () = keep_credentials(&core) => {}
        () = authority::follow(&core) => {}
        () = renew_refused_certificate(&core) => {}
        () = removal_notice::watch(&core) => {}

    }
}

/// Passes the members' addresses to the mesh and to gossip, and stores the addresses for the next start.
async fn follow_members(core: &Core, mut kept: Peers) {
    let mut views = core.consensus.cluster_views();
    let mut known = View::default();
    loop {
        let changed = views.wait_for(|view| {
            !view.nodes.ptr_eq(&known.nodes) || !view.removed_nodes.ptr_eq(&known.removed_nodes)
        });
        let Ok(view) = changed.await else { return };
        for node in view.removed_nodes.iter().filter(|id| !known.removed_nodes.contains(*id)) {
            core.gossip.forget(*node);
            core.transport.disconnect(*node);
        }
        if view.removed_nodes.contains(&core.id) {
            tracing::warn!("this node was removed from the cluster");
            core.standing.dismissed.cancel();
            return;
        }
        let peers = known_peers::updated(&kept, core.peers(), &view, core.id, core.incarnation);
        for (node, addr) in &peers {
            if kept.get(node) != Some(addr) {
                core.transport.set_address(*node, *addr);
            }
        }
        if peers != kept {
            core.gossip.seed_peers(peers.clone().into_iter().collect());
            keep_peers(core, peers.clone()).await;
            kept = peers;
        }
        known = View::clone(&view);
        // Each round reads all nodes and may sync a file.
        task::rest(pacing::pause(&view) * 4).await;
    }
}

async fn keep_peers(core: &Core, peers: Peers) {
    let dir = core.data_dir.clone();
    if let Err(error) = core.work.run(move || config::save_peers(&dir, &peers)).await {
        tracing::warn!(%error, "cannot store the other nodes' addresses");
    }
}

/// Renews certificate and keys when the role, the CA or the time requires it.
async fn keep_credentials(core: &Core) {
    let mut views = core.consensus.cluster_views();
    let mut retry = Backoff::new(RETRY, core.id.raw());
    loop {
        let of = |view: &View| {
            let ca = view.cluster.as_ref().map(|cluster| cluster.ca_certificate.clone());
            (view.nodes.get(&core.id).map(|node| node.spec.role), ca)
        };
        let (role, ca) = of(&views.newest());
        let adjusted = match role {
            Some(role) => adjust(core, role).await,
            // The replica is still empty. It receives records only while the node's certificate is valid, so keep
            // renewing the certificate.
            None => {
                let certified = core.identity.borrow().role();
                certificate::keep(core, certified).await
            }
        };
        let mut pause = LOOK;
        if let Err(error) = adjusted {
            tracing::debug!(error, "cannot renew the certificate or keys yet");
            pause = retry.pause();
        } else {
            retry.reset();
        }
        // Continue in both cases: either the role or the CA has changed, or the next check is due.
        let changed = views.wait_for(|view| of(view) != (role, ca.clone()));
        drop(tokio::time::timeout_at(swarm_net::tick::after(pause), changed).await);
    }
}

/// Renews the certificate when other nodes refuse it as expired.
async fn renew_refused_certificate(core: &Core) {
    let mut outdated = core.members.outdated_by();
    while outdated.changed().await.is_ok() {
        let Some(by) = *outdated.borrow_and_update() else { continue };
        let pause = match certificate::heed(core, by).await {
            Ok(Reaction::Renewed { is_confirmed: true }) => PROBATION,
            Ok(Reaction::Renewed { is_confirmed: false }) => RETRY.1,
            Ok(Reaction::Ignored) => RETRY.0,
            Err(error) => {
                tracing::warn!(peer = %by, error, "another node refuses this node's certificate as expired");
                RETRY.1
            }
        };
        tokio::time::sleep(pause).await;
    }
}

async fn adjust(core: &Core, role: Role) -> Result<(), String> {
    // A leader signs its own certificate, so it may need the key of a new CA first.
    if let Err(error) = authority::keep_key(core).await {
        tracing::debug!(error, "this node does not have the key of the current CA yet");
    }
    // The certificate is renewed before any other keys are fetched, because a node with an expired certificate is
    // given no keys.
    let certified = certificate::keep(core, role).await;
    match (role, core.keys.keys().is_some()) {
        // The keys that all managers share include the CA's key. A manager needs that key to sign its own
        // certificate when it is the leader.
        (Role::Manager, false) => fetch_keys(core).await?,
        (Role::Worker | Role::Witness, true) => {
            let ring = core.keys.clone();
            core.work.run(move || ring.discard()).await;
        }
        (Role::Manager, true) if sealing::lacks_key(core) => sealing::fetch(core).await?,
        (Role::Manager, true) | (Role::Worker | Role::Witness, false) => {}
    }
    certified?;
    authority::keep_key(core).await?;
    authority::report(core).await
}

/// Fetches the managers' keys from the leader. Falls back to another manager, because this node may be the leader
/// itself.
async fn fetch_keys(core: &Core) -> Result<(), String> {
    let mut failure = "no other manager is known".to_owned();
    for manager in other_managers(core) {
        let answer = core.transport.call(manager, Method::ManagerKeys, Bytes::new(), DEADLINE);
        let keys = answer.await.map_err(|error| error.to_string());
        match keys.and_then(|answer| ManagerKeys::decode(&answer)) {
            Ok(keys) => {
                let ring = core.keys.clone();
                let stored = core.work.run(move || ring.store(keys)).await;
                stored.map_err(|error| error.to_string())?;
                tracing::info!("this node holds the manager keys now");
                return Ok(());
            }
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Answers [`Method::ManagerKeys`], which only managers may call.
///
/// # Errors
/// When this node has no keys.
pub(crate) fn serve_keys(core: &Core) -> Result<Bytes, Refusal> {
    let none = || Refusal::new(RefusalCode::Unavailable, "this node holds no manager keys");
    let view = core.consensus.view();
    core.keys.keys().map(|keys| keys.encode(view.cluster.as_deref())).ok_or_else(none)
}

/// Answers [`Method::NodeStatus`]: how many log records each other member is behind, as far as the leader knows.
///
/// # Errors
/// When this node does not lead.
pub(crate) fn serve_status(core: &Core) -> Result<Bytes, Refusal> {
    let status = core.consensus.status_now();
    if !status.is_leader() {
        return Err(Refusal::new(RefusalCode::NotLeader, "this node is not the leader"));
    }
    Ok(frame::encode(&status.lag))
}
