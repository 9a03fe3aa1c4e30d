//! Replaces the cluster's certificate authority (CA): `swarm ca --rotate`.
//!
//! Any manager can begin a replacement. The state machine tracks the progress: both CAs are valid until each
//! reachable node has reported a certificate from the new CA. Offline nodes renew their certificates when they
//! come back. See docs/design/net.md, *Replacing the CA*.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_gate::backend::{Applied, ProposeError};
use swarm_model::actor::Actor;
use swarm_model::authority::NewAuthority;
use swarm_model::cluster::Cluster;
use swarm_model::command::Op;
use swarm_model::encoding::Format;
use swarm_model::id::{RequestId, TokenId};
use swarm_model::node::{Node, Reachability, Role};
use swarm_model::view::View;
use swarm_net::ca::{Authorities, Identity, Root, is_older};
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_state::readers::unreadable;

use crate::core::Core;
use crate::keys::{ManagerKeys, NO_KEY};
use crate::membership::key_distribution::{hand_out, other_managers};
use crate::membership::tokens::{self, TokenSecrets};
use crate::propose;

/// Deadline of a call to another manager.
const DEADLINE: Duration = Duration::from_secs(5);
/// Pause after a failed attempt to finish the replacement.
const RETRY: Duration = Duration::from_secs(1);

fn unavailable(reason: impl ToString) -> ProposeError {
    ProposeError::Unavailable { reason: reason.to_string() }
}

/// Creates a new CA, gives its key to the managers, and begins to replace the current CA.
///
/// # Errors
/// See [`ProposeError`]. The current CA stays in use, unless the error says that the result is uncertain.
pub(crate) async fn replace(
    core: &Core,
    caller: Actor,
    request: RequestId,
) -> Result<Applied, ProposeError> {
    let view = core.consensus.view();
    let cluster =
        view.cluster.as_ref().ok_or_else(|| unavailable("the cluster is still being set up"))?;
    let forbidden = "only managers have the key of the CA: run the command on a manager";
    if let Err(error) = keep_key(core).await {
        tracing::warn!(
            error,
            "this manager lacks the key of the current CA: the new CA may be signed by a former one"
        );
    }
    let keys = core.keys.keys();
    let keys = keys.ok_or_else(|| ProposeError::Forbidden { reason: forbidden.to_owned() })?;
    let signer = keys.valid_ca(cluster).ok_or_else(|| unavailable(NO_KEY))?;
    let next = signer.successor(core.clock.now()).map_err(unavailable)?;
    if !is_older(&cluster.ca_certificate, next.cert_der()) {
        // Nodes only accept a CA that is newer than the current CA.
        return Err(unavailable(
            "this node's clock is earlier than the start of the current CA: set the clock, then \
             try again",
        ));
    }
    let others = other_managers(core);
    let secrets = TokenSecrets::after_replacement(&keys, &next);
    let token = |role| {
        let id = TokenId::from_raw(core.draw());
        (id, tokens::fresh(&secrets, role, cluster.tokens.of(role) + 1, id))
    };
    let op = Op::ReplaceCa(Box::new(NewAuthority {
        former: cluster.ca_certificate.clone(),
        certificate: next.cert_der().to_vec(),
        bridge: signer.vouch(&next).map_err(unavailable)?,
        // List all managers as possible holders of the new key, because even a manager that does not respond may
        // have received the key.
        holders: others.iter().copied().chain([core.id]).collect(),
        tokens: [Role::Worker, Role::Manager].map(token).to_vec(),
    }));
    if let Some(reason) = unreadable(&view, core.id, Format::NEWEST, &op) {
        return Err(ProposeError::Unreadable { reason });
    }
    let body = frame::encode(&*next.to_pem());
    keep(core, next).await.map_err(unavailable)?;
    hand_out(core, (Method::HoldCa, body), &others).await?;
    let applied = propose::propose(core, caller, request, op).await?;
    tracing::info!("the cluster's CA is being replaced");
    Ok(applied)
}

async fn keep(core: &Core, ca: Root) -> Result<(), String> {
    let ring = core.keys.clone();
    match core.work.run(move || ring.prepare(ca)).await {
        Ok(true) => Ok(()),
        Ok(false) => Err("this node has no manager keys".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Answers [`Method::HoldCa`], which only managers may call.
///
/// # Errors
/// When this node is not a manager, or cannot store the key.
pub(crate) async fn serve_hold(core: Arc<Core>, body: Bytes) -> Result<Bytes, Refusal> {
    let malformed = |why: String| Refusal::new(RefusalCode::Malformed, why);
    let pem: String = frame::decode(&body).map_err(|error| malformed(error.to_string()))?;
    let ca = Root::from_pem(&pem).map_err(|error| malformed(error.to_string()))?;
    if ca.cluster_id() != core.cluster_id {
        return Err(malformed("the CA belongs to another cluster".to_owned()));
    }
    let kept = keep(&core, ca).await;
    kept.map(|()| Bytes::new()).map_err(|why| Refusal::new(RefusalCode::Unavailable, why))
}

/// Whether the CA that signed this node's certificate has been replaced by a newer CA. It is not enough that the
/// view names a different CA, because a replica that lags may still name an older CA.
pub(crate) fn was_replaced(view: &View, identity: &Identity) -> bool {
    let cluster = view.cluster.as_ref();
    cluster.is_some_and(|cluster| is_older(identity.ca_der(), &cluster.ca_certificate))
}

/// `renewed` is a certificate that the leader signed for this node. Returns whether its CA is known: it must be
/// the CA of this node's `identity`, or the current CA in the replicated state. Without this check, a single node
/// that falsely claims to lead could introduce a CA of its own. An empty replica accepts any CA.
pub(crate) fn is_known(view: &View, identity: &Identity, renewed: &Identity) -> bool {
    let is_present = |cluster: &Arc<Cluster>| cluster.ca_certificate == renewed.ca_der();
    renewed.ca_der() == identity.ca_der() || view.cluster.as_ref().is_none_or(is_present)
}

/// Brings a manager's keys up to date: the manager switches to the current CA, and forgets the keys of earlier
/// CAs.
///
/// # Errors
/// When no reachable manager has the key.
pub(crate) async fn keep_key(core: &Core) -> Result<(), String> {
    let (view, keys) = (core.consensus.view(), core.keys.keys());
    let (Some(cluster), Some(keys)) = (&view.cluster, keys) else { return Ok(()) };
    if !is_older(keys.root.cert_der(), &cluster.ca_certificate) {
        return Ok(());
    }
    let wanted = &cluster.ca_certificate;
    if keys.ca(wanted).is_none() {
        let fetched = fetch(core, wanted).await;
        keep(core, fetched.ok_or("no reachable manager has the key of the current CA")?).await?;
    }
    let (ring, wanted) = (core.keys.clone(), wanted.clone());
    let promoted = core.work.run(move || ring.promote(&wanted)).await;
    promoted.map(drop).map_err(|error| error.to_string())
}

async fn fetch(core: &Core, certificate: &[u8]) -> Option<Root> {
    for manager in other_managers(core) {
        let answer = core.transport.call(manager, Method::ManagerKeys, Bytes::new(), DEADLINE);
        let keys = answer.await.ok().and_then(|answer| ManagerKeys::decode(&answer).ok());
        if let Some(keys) = keys.filter(|keys| keys.root.cert_der() == certificate) {
            return Some(keys.root);
        }
    }
    None
}

/// Reports that this node has a certificate from the current CA, unless the cluster has already recorded that
/// fact.
///
/// # Errors
/// When no leader has accepted the report yet.
pub(crate) async fn report(core: &Core) -> Result<(), String> {
    let view = core.consensus.view();
    let (Some(cluster), Some(record)) = (&view.cluster, view.nodes.get(&core.id)) else {
        return Ok(());
    };
    let (ca, is_present) =
        (cluster.authority.number, core.identity.borrow().ca_der() == cluster.ca_certificate);
    if record.certificate.ca == ca || !is_present {
        return Ok(());
    }
    let (own, request) =
        (Actor { node: core.id, uid: None, user: None }, RequestId::from_raw(core.draw()));
    let op = Op::ReportCertificate { id: core.id, ca };
    propose::propose(core, own, request, op).await.map(drop).map_err(|error| error.to_string())
}

/// The CAs of the cluster, for the mesh.
pub(crate) fn authorities(cluster: &Cluster) -> Authorities {
    let former = &cluster.authority.former;
    if former.is_empty() {
        return Authorities::default();
    }
    let trusted = former.iter().filter(|it| it.trusted).map(|it| &it.certificate);
    Authorities {
        trusted: std::iter::once(&cluster.ca_certificate).chain(trusted).cloned().collect(),
        bridges: former.iter().map(|it| it.bridge.clone()).collect(),
        replaced: former.first().map(|it| it.certificate.clone()),
    }
}

/// Tells the mesh which CAs are valid, and stores them for the next start. Runs until the daemon exits.
pub(crate) async fn follow(core: &Core) {
    let mut views = core.consensus.cluster_views();
    loop {
        let known = core.identity.borrow().authorities().clone();
        let newer = |view: &View| {
            view.cluster.as_deref().map(authorities).filter(|now| now.supersede(&known))
        };
        let changed = views.wait_for(|view| newer(view).is_some()).await;
        // A closed channel means that the daemon is shutting down.
        let Ok(now) = changed.map(|view| newer(&view)) else { return };
        let Some(now) = now else { continue };
        core.identity.send_modify(|identity| *identity = identity.clone().among(now.clone()));
        let dir = core.data_dir.clone();
        if let Err(error) = core.work.run(move || now.save(&dir)).await {
            // This is not fatal, because the replica has the CAs as well.
            tracing::warn!(%error, "cannot store the cluster's CAs for the next start");
        }
    }
}

/// The number of the new CA, if a replacement can be finished: the earlier CAs are still valid, but every
/// reachable node already has a certificate from the new CA.
fn complete(view: &View) -> Option<u64> {
    let authority = &view.cluster.as_ref()?.authority;
    let needs_former = |node: &Arc<Node>| {
        node.status.reachability == Reachability::Ready && node.certificate.ca != authority.number
    };
    let is_complete = authority.is_being_replaced() && !view.nodes.values().any(needs_former);
    is_complete.then_some(authority.number)
}

/// Runs on the leader: stops trusting earlier CAs when no reachable node needs them.
pub(crate) async fn run(core: &Core) {
    let mut views = core.consensus.cluster_views();
    loop {
        let completed = views.wait_for(|view| complete(view).is_some()).await;
        // A closed channel means that the daemon is shutting down.
        let Ok(number) = completed.map(|view| complete(&view)) else { break };
        let Some(ca) = number else { continue };
        match core.consensus.propose(&core.own_command(Op::RetireCa { ca })).await {
            Ok(_) => tracing::info!(number = ca, "the cluster's former CA is no longer valid"),
            Err(error) => {
                tracing::debug!(%error, "cannot retire the former CA yet");
                tokio::time::sleep(RETRY).await;
            }
        }
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::fuzz::sample;
    use swarm_model::id::{ClusterId, NodeId};
    use swarm_net::ca::NodeKey;

    #[test]
    fn a_node_takes_a_new_ca_from_the_leader_only_if_its_replica_names_it() {
        let now = Default::default();
        let first = Root::create(ClusterId::from_raw(5), now).expect("a CA");
        let [present, other] = [(), ()].map(|()| first.successor(now).expect("a CA"));
        let (key, id) = (NodeKey::generate().expect("randomness"), NodeId::from_raw(9));
        let request = key.request().expect("signed");
        let of = |ca: &Root| {
            let issued = ca.issue(&request, id, Role::Worker, now, Duration::from_secs(60));
            Identity::new(key.clone(), issued.expect("issued"), ca.cert_der().to_vec())
                .expect("a valid identity")
        };
        let view = |ca: &Root| {
            let cluster = Cluster { ca_certificate: ca.cert_der().to_vec(), ..sample::cluster() };
            View { cluster: Some(Arc::new(cluster)), ..View::default() }
        };
        let own = of(&first);
        let takes = |view: &View, ca| is_known(view, &own, &of(ca));
        assert!(takes(&view(&first), &first) && takes(&view(&present), &present));
        assert!(!takes(&view(&present), &other), "the replica does not name this CA");
        assert!(!takes(&view(&first), &present), "a lagging replica does not know the new CA yet");
        assert!(takes(&View::default(), &present), "an empty replica accepts any CA");
    }
}
