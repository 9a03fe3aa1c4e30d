//! This node's certificate: when it is renewed, and who signs it. A manager signs its own certificate at startup
//! if necessary. Any other node with an expired certificate presents that certificate to a manager, proves that it
//! holds the matching key, and gets a new certificate.
//!
//! `swarm_net` decides which certificates the mesh accepts. See docs/design/net.md, *Certificates*.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use serde::{Deserialize, Serialize};
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::units::Timestamp;
use swarm_net::ca::{CLOCK_SKEW, Identity, holder, requested_key};
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::{Members as _, Membership, Peer};
use tokio::sync::watch;

use crate::core::Core;
use crate::keys::{KeyRing, ManagerKeys};
use crate::membership::ca_adoption::{Accepted, CaOffers};
use crate::membership::join::CLOCK_TOLERANCE;
use crate::membership::{authority, removal_notice};

/// A certificate is renewed after this percentage of its lifetime.
const RENEW_AT: u64 = 60;
/// Time limit for one call to a manager.
const DEADLINE: Duration = Duration::from_secs(5);
/// If a node has heard from no leader for this long, it believes any member that refuses the node's certificate as
/// expired.
const LEADERLESS: Duration = Duration::from_secs(3);

/// The request of a node without a valid certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Expired {
    /// Its certificate, DER.
    certificate: Vec<u8>,
    /// A request for a new certificate (DER), signed with the key of the old certificate.
    request: Vec<u8>,
}

/// How urgent the renewal of a certificate is, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// Not necessary yet.
    None,
    /// Renewal is due, but the certificate is still valid.
    Due,
    /// No other node accepts the certificate.
    Expired,
}

/// How urgent the renewal is. A certificate whose validity starts in the future counts as valid, because the only
/// problem is clock skew: the local clock is behind, or the signer's clock was ahead. Pure.
fn need(identity: &Identity, role: Role, now: Timestamp) -> Need {
    let life = identity.expires_at().since(identity.issued_at()).as_millis();
    let age = now.since(identity.issued_at()).as_millis();
    if now > identity.expires_at() {
        Need::Expired
    } else if identity.role() != role || age * 100 >= life * u128::from(RENEW_AT) {
        Need::Due
    } else {
        Need::None
    }
}

/// Whether the certificate's validity starts more than `CLOCK_TOLERANCE` after `now`. Always false if `now` is
/// before the creation of the CA, because the local clock was then never set. Signers do not trust such a clock
/// either: see [`issue_time`]. Pure.
fn is_postdated(identity: &Identity, now: Timestamp) -> bool {
    identity.issued_at().since(now) > CLOCK_TOLERANCE && now >= identity.ca_created_at()
}

/// Whether the other clocks confirm the local one. `others` has `None` for each node that did not answer. Each
/// clock may differ from `now` by half of the tolerance of [`is_postdated`], so that a certificate signed by one
/// of these nodes never counts as postdated. Pure.
fn clocks_agree(now: Timestamp, others: &[Option<Timestamp>]) -> bool {
    let agrees = |other: Timestamp| other.since(now).max(now.since(other)) <= CLOCK_TOLERANCE / 2;
    !others.is_empty() && others.iter().all(|other| other.is_some_and(agrees))
}

/// Whether the certificate was signed by a clock that was ahead. A certificate also looks postdated if the local
/// clock is behind. If the leader's clock is behind too, a renewal would produce a certificate that nodes with
/// correct clocks refuse as expired. Therefore all other managers have to confirm the local clock. If the leader
/// is the only other manager, or there is none, the workers are asked too.
async fn was_signed_ahead(core: &Core, identity: &Identity) -> bool {
    if !is_postdated(identity, core.clock.now()) || core.leader().is_none() {
        return false;
    }
    let view = core.consensus.view();
    let others = || view.nodes.values().filter(|node| node.id != core.id);
    let leader = core.leader();
    let has_manager =
        others().any(|node| node.spec.role == Role::Manager && Some(node.id) != leader);
    let calls: Vec<_> = others()
        .filter(|node| !has_manager || node.spec.role == Role::Manager)
        .map(|node| core.transport.call(node.id, Method::Clock, Bytes::new(), DEADLINE))
        .collect();
    let answers = join_all(calls).await;
    let clocks: Vec<Option<Timestamp>> =
        answers.into_iter().map(|answer| frame::decode(&answer.ok()?).ok()).collect();
    clocks_agree(core.clock.now(), &clocks)
}

/// The identity to start with. A manager has the CA's key, so it renews its own expired certificate before it
/// contacts any other node. It cannot rely on another manager, because all managers may have been off for a long
/// time. Blocks on the disk.
pub fn at_start(dir: &Path, identity: Identity, keys: &KeyRing, now: Timestamp) -> Identity {
    let (issued_at, expired_at) = (identity.issued_at(), identity.expires_at());
    if now.after(CLOCK_SKEW) < issued_at {
        tracing::warn!(%issued_at, %now, "the clock is behind this node's certificate: set the clock");
    }
    if need(&identity, identity.role(), now) != Need::Expired {
        return identity;
    }
    let Some(keys) = keys.keys() else {
        tracing::warn!(%expired_at, "the certificate has expired: requesting a new one from a manager");
        return identity;
    };
    let life = expired_at.since(issued_at);
    match sign_own(&keys, &identity, identity.role(), now, life) {
        Ok(renewed) => {
            tracing::warn!(%expired_at, "the certificate had expired: renewed with the CA's key");
            if let Err(error) = renewed.save(dir) {
                // This run still uses the renewed certificate from memory. The next start renews the certificate
                // again.
                tracing::warn!(%error, "cannot store the renewed certificate");
            }
            renewed
        }
        Err(error) => {
            tracing::error!(error, %expired_at, "the expired certificate cannot be renewed");
            identity
        }
    }
}

fn sign_own(
    keys: &ManagerKeys,
    identity: &Identity,
    role: Role,
    now: Timestamp,
    validity: Duration,
) -> Result<Identity, String> {
    let request = identity.key().request().map_err(|error| error.to_string())?;
    let root = keys.ca(identity.ca_der()).unwrap_or(&keys.root);
    let certificate = root.issue(&request, identity.node_id(), role, now, validity);
    let certificate = certificate.map_err(|error| error.to_string())?;
    let with_ca = [&certificate[..], root.cert_der()].concat();
    identity.renewed(with_ca).map_err(|error| error.to_string())
}

/// Renews the certificate if it is old, is postdated, comes from a former CA, or names a role other than `role`.
///
/// # Errors
/// The reason why the certificate could not be renewed yet.
pub(crate) async fn keep(core: &Core, role: Role) -> Result<(), String> {
    let identity = core.identity.borrow().clone();
    let need = match need(&identity, role, core.clock.now()) {
        Need::None if authority::was_replaced(&core.consensus.view(), &identity) => Need::Due,
        need => need,
    };
    let is_misdated = need == Need::None && was_signed_ahead(core, &identity).await;
    let need = if is_misdated { Need::Due } else { need };
    match (need, core.keys.keys()) {
        (Need::None, _) => Ok(()),
        (Need::Due, _) => {
            let request = identity.key().request().map_err(|error| error.to_string())?;
            let certificate = match core.leader().ok_or("no leader")? {
                leader if leader == core.id => sign(core, core.id, &request)?,
                leader => {
                    let method = Method::RenewCertificate;
                    let asked = core.transport.call(leader, method, request.into(), DEADLINE);
                    asked.await.map_err(|error| error.to_string())?.to_vec()
                }
            };
            let renewed = identity.renewed(certificate).map_err(|error| error.to_string())?;
            // The new certificate may come from a CA that this node's replica does not contain yet, for example if
            // the node was offline. Wait for the replica to catch up.
            let mut views = core.consensus.views();
            let known = views.wait_for(|view| authority::is_known(view, &identity, &renewed));
            let known = tokio::time::timeout(DEADLINE, known).await;
            let is_known = known.is_ok_and(|known| known.is_ok());
            if !is_known {
                return Err(
                    "the leader has a CA that this node's replica does not contain yet".into()
                );
            }
            install(core, &identity, renewed, role).await
        }
        (Need::Expired, Some(keys)) => {
            let life = identity.expires_at().since(identity.issued_at());
            let validity = core
                .consensus
                .view()
                .cluster
                .as_ref()
                .map_or(life, |cluster| Duration::from_millis(cluster.spec.cert_expiry_ms));
            store(core, sign_own(&keys, &identity, role, core.clock.now(), validity)?).await
        }
        (Need::Expired, None) => {
            let accepted = ask_managers(core, &identity, None).await?;
            install(core, &identity, accepted.identity, role).await
        }
    }
}

/// How this node reacts when another node refuses its certificate as expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reaction {
    /// The refusal is not believed.
    Ignored,
    /// There is a new certificate.
    Renewed {
        /// Whether a majority of the managers uses the new certificate's CA. If not, the new certificate may be
        /// refused, too.
        is_confirmed: bool,
    },
}

/// Requests a new certificate, because the node `by` has refused the current certificate as expired. This node may
/// not have noticed the expiry, because its clock may be behind.
///
/// # Errors
/// The reason why there is no new certificate.
pub(crate) async fn heed(core: &Core, by: NodeId) -> Result<Reaction, String> {
    if !is_believed(by, core.leader(), core.silence()) {
        return Ok(Reaction::Ignored);
    }
    let identity = core.identity.borrow().clone();
    let Accepted { identity, is_confirmed } = ask_managers(core, &identity, Some(by)).await?;
    store(core, identity).await.map(|()| Reaction::Renewed { is_confirmed })
}

/// Whether to believe a report that the certificate has expired. A single member whose clock is ahead must not
/// make all other members renew again and again. Therefore only the leader is believed. While there is no leader,
/// or the leader has been `silent` for `LEADERLESS`, any member is believed. Pure.
fn is_believed(by: NodeId, leader: Option<NodeId>, silent: Option<Duration>) -> bool {
    leader.is_none_or(|leader| leader == by) || silent.is_none_or(|silent| silent >= LEADERLESS)
}

/// Installs a new certificate, unless it is useless. A certificate is useless if it has the same role and CA as
/// the current one, and needs renewal at least as urgently. A signer with a wrong clock can issue such a
/// certificate.
async fn install(
    core: &Core,
    identity: &Identity,
    renewed: Identity,
    role: Role,
) -> Result<(), String> {
    let now = core.clock.now();
    let is_alike = identity.role() == renewed.role() && identity.ca_der() == renewed.ca_der();
    let urgency = |it: &Identity| (need(it, role, now), is_postdated(it, now));
    if is_alike && urgency(&renewed) >= urgency(identity) {
        let issued_at = renewed.issued_at();
        return Err(format!(
            "the new certificate is valid from {issued_at}, but this node's clock shows \
            {now}"
        ));
    }
    store(core, renewed).await
}

async fn store(core: &Core, renewed: Identity) -> Result<(), String> {
    let (kept, dir) = (renewed.clone(), core.data_dir.clone());
    let saved = core.work.run(move || kept.save(&dir)).await;
    let expires_at = renewed.expires_at();
    core.identity.send_modify(|identity| {
        // The cluster's CAs may have changed meanwhile.
        let authorities = identity.authorities().clone();
        *identity = renewed.among(authorities);
    });
    tracing::info!(%expires_at, "certificate renewed");
    saved.map_err(|error| error.to_string())
}

/// Passes the node's identity to `apply`, now and after each change. A node that was off may have renewed its
/// certificate, or learned of a new CA, before its start is complete.
pub(crate) async fn follow(
    mut identities: watch::Receiver<Identity>,
    apply: impl Fn(&Identity) -> Result<(), swarm_net::Error>,
) {
    identities.mark_changed();
    while identities.changed().await.is_ok() {
        let identity = identities.borrow_and_update().clone();
        if let Err(error) = apply(&identity) {
            tracing::error!(%error, "the renewed certificate is not usable");
        }
    }
}

/// Asks the managers to replace a certificate that has expired or comes from a former CA. `first` is asked first.
async fn ask_managers(
    core: &Core,
    identity: &Identity,
    first: Option<NodeId>,
) -> Result<Accepted, String> {
    let request = identity.key().request().map_err(|error| error.to_string())?;
    let body = frame::encode(&Expired { certificate: identity.cert_der().to_vec(), request });
    let ask = async |node: NodeId| {
        let method = Method::RenewExpired;
        let asked = core.transport.call_uncertified(node, method, body.clone(), DEADLINE).await;
        let certificate = asked.map_err(|error| {
            if let swarm_net::Error::Refused(refusal) = &error {
                removal_notice::heed(core, node, refusal);
            }
            error.to_string()
        })?;
        identity.renewed(certificate.to_vec()).map_err(|error| error.to_string())
    };
    let mut offers = CaOffers::new(&core.consensus.view(), identity);
    if let Some(first) = first
        && let Some(accepted) = offers.add(ask(first).await)
    {
        return Ok(accepted);
    }
    let others = managers(core).into_iter().filter(|node| Some(*node) != first);
    let mut calls: FuturesUnordered<_> = others.map(ask).collect();
    while let Some(answer) = calls.next().await {
        if let Some(accepted) = offers.add(answer) {
            return Ok(accepted);
        }
    }
    offers.decide()
}

/// The other managers. While the replica is empty, the roles are unknown, so all other nodes are returned.
fn managers(core: &Core) -> Vec<NodeId> {
    let view = core.consensus.view();
    let managers = view.nodes.values().filter(|node| node.spec.role == Role::Manager);
    let mut all: Vec<NodeId> = managers.map(|node| node.id).collect();
    if all.is_empty() {
        all.extend(core.gossip.members().borrow().keys());
    }
    all.retain(|node| *node != core.id);
    all
}

/// The start of validity for a new certificate, which is normally `now`. If `now` is before the founding of the
/// cluster, the signer's clock was never set. In that case, the result is the issue time of the signer's own
/// certificate or the founding time, whichever is later. Pure.
fn issue_time(now: Timestamp, founded: Timestamp, own: Timestamp) -> Timestamp {
    if now.after(CLOCK_SKEW) < founded { own.max(founded) } else { now }
}

fn sign(core: &Core, node: NodeId, request: &[u8]) -> Result<Vec<u8>, String> {
    let keys = core.keys.keys().ok_or("this node holds no CA key")?;
    let view = core.consensus.view();
    let member = view.nodes.get(&node).ok_or("not a member")?;
    let key = requested_key(request).map_err(|error| error.to_string())?;
    if member.certificate.public_key.is_some_and(|known| known != key) {
        return Err(format!("the cluster has recorded a different key for node {node}"));
    }
    let cluster = view.cluster.as_ref().ok_or("no cluster yet")?;
    if cluster.authority.number > 0 && member.certificate.public_key.is_none() {
        // Without a recorded key, anyone who holds a former CA's key could send this request in the node's name.
        return Err(format!(
            "the cluster had recorded no key for node {node} when its CA was replaced: \
             export its volumes, run `swarm leave --force` there, which deletes them, then join again"
        ));
    }
    let root = keys.present_ca(cluster)?;
    let validity = Duration::from_millis(cluster.spec.cert_expiry_ms);
    let own = core.identity.borrow().issued_at();
    let now = issue_time(core.clock.now(), root.created_at(), own);
    let certificate = root.issue(request, node, member.spec.role, now, validity);
    let certificate = certificate.map_err(|error| error.to_string())?;
    // Programs that know only the cluster's first CA expect the certificate alone, without the CA.
    let ca: &[u8] = if cluster.authority.number == 0 { &[] } else { root.cert_der() };
    Ok([&certificate[..], ca].concat())
}

/// Answers [`Method::RenewCertificate`]: a certificate for the caller itself, with its role from the member list.
///
/// # Errors
/// When this node cannot sign.
pub(crate) fn serve(core: &Core, from: Peer, request: &[u8]) -> Result<Bytes, Refusal> {
    // Only the leader signs. Another node, such as a deposed leader, may not know yet that the caller's role has
    // changed.
    if !core.consensus.status_now().is_leader() {
        return Err(Refusal::new(RefusalCode::NotLeader, "this node is not the leader"));
    }
    sign(core, from.node_id, request)
        .map(Bytes::from)
        .map_err(|reason| Refusal::new(RefusalCode::Unavailable, reason))
}

/// Answers [`Method::RenewExpired`]. Any manager may answer, because there may be no leader until nodes have new
/// certificates.
///
/// # Errors
/// When the caller does not prove its membership, or this node cannot sign.
pub(crate) fn serve_expired(core: &Core, body: &[u8]) -> Result<Bytes, Refusal> {
    let refuse = |code, why: String| Refusal::new(code, why);
    let ask: Expired =
        frame::decode(body).map_err(|error| refuse(RefusalCode::Malformed, error.to_string()))?;
    let keys = core.keys.keys().ok_or_else(|| {
        refuse(RefusalCode::Unavailable, "this manager holds no CA key yet".to_owned())
    })?;
    let (node, key) = holder(&ask.certificate, &ask.request)
        .map_err(|error| refuse(RefusalCode::Invalid, error.to_string()))?;
    // A removed node may have a certificate from a former CA. Removal is checked before the CA's signature, so
    // that such a node still learns of its removal.
    if core.members.membership(node) == Membership::Removed {
        let why = format!("node {node} was removed from the cluster");
        return Err(Refusal::removed(why, core.members.epoch()));
    }
    let recorded = core.members.key(node);
    if recorded != Some(key) {
        // If the node's key is not recorded, only the CA's signature proves that the key belongs to the node. If
        // the key is recorded, `sign` refuses any other key.
        keys.root
            .holder(&ask.certificate, &ask.request)
            .map_err(|error| refuse(RefusalCode::Invalid, error.to_string()))?;
    }
    let certificate = sign(core, node, &ask.request)
        .map_err(|reason| refuse(RefusalCode::Unavailable, reason))?;
    tracing::info!(peer = %node, "renewed a member's certificate that had expired or came from a former CA");
    Ok(Bytes::from(certificate))
}

#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;
    use swarm_net::fuzz::message;

    use super::{Expired, frame};

    /// The request of a node without a valid certificate.
    pub(crate) const EXPIRED: Target =
        Target::new("node.renew-expired", message::<Expired>, || {
            let ask = Expired { certificate: vec![1, 2], request: vec![3] };
            vec![frame::encode(&ask).to_vec()]
        });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::{self, ManagerKeys};
    use swarm_model::id::ClusterId;
    use swarm_net::ca::{ClusterSecret, NodeKey, Root};

    const NOW: Timestamp = Timestamp::from_millis(1_800_000_000_000);
    const DAY: Duration = Duration::from_secs(86_400);
    const LIFE: Duration = DAY.saturating_mul(90);

    fn manager() -> (Root, Identity) {
        let root = Root::create(ClusterId::from_raw(1), NOW).expect("a CA");
        let (key, id) = (NodeKey::generate().expect("a key"), NodeId::from_raw(9));
        let request = key.request().expect("signed");
        let certificate = root.issue(&request, id, Role::Manager, NOW, LIFE).expect("issued");
        let identity =
            Identity::new(key, certificate, root.cert_der().to_vec()).expect("a valid identity");
        (root, identity)
    }

    #[test(one_thread)]
    async fn a_certificate_that_was_renewed_during_the_start_is_used() {
        let (identities, (_, renewed)) = (watch::Sender::new(manager().1), manager());
        identities.send_replace(renewed.clone());
        let (changes, used) = (identities.subscribe(), std::cell::RefCell::new(Vec::new()));
        drop(identities);
        let apply = |it: &Identity| {
            used.borrow_mut().push(it.cert_der().to_vec());
            Ok(())
        };
        follow(changes, apply).await;
        assert_eq!(used.into_inner(), [renewed.cert_der().to_vec()]);
    }

    #[test]
    fn a_certificate_is_renewed_by_age_by_role_and_not_because_a_clock_is_behind() {
        let (_, identity) = manager();
        let need = |days| need(&identity, Role::Manager, NOW.after(DAY * days));
        assert_eq!(
            [need(0), need(53), need(54), need(91)],
            [Need::None, Need::None, Need::Due, Need::Expired]
        );
        assert_eq!(super::need(&identity, Role::Worker, NOW), Need::Due);
        assert_eq!(super::need(&identity, Role::Manager, Timestamp::default()), Need::None);
    }

    #[test]
    fn a_manager_renews_its_expired_certificate_at_the_start_and_a_worker_keeps_it() {
        let dir = tempfile::tempdir().expect("temp dir");
        let (root, identity) = manager();
        let later = NOW.after(DAY * 100);
        let ring = KeyRing::open(dir.path()).expect("empty");
        let kept = at_start(dir.path(), identity.clone(), &ring, later);
        assert_eq!(
            kept.expires_at(),
            identity.expires_at(),
            "a node without the CA's key keeps its expired certificate"
        );
        let secret = ClusterSecret::generate().expect("randomness");
        keys::save(
            dir.path(),
            &ManagerKeys { root, next: Vec::new(), secret, sealing: Vec::new() },
        )
        .expect("written");
        let ring = KeyRing::open(dir.path()).expect("readable");
        let early = at_start(dir.path(), identity.clone(), &ring, NOW.after(DAY * 80));
        assert_eq!(
            early.expires_at(),
            identity.expires_at(),
            "a valid certificate is not renewed at startup"
        );
        let renewed = at_start(dir.path(), identity, &ring, later);
        assert_eq!(renewed.expires_at(), later.after(LIFE));
        let loaded = Identity::load(dir.path()).expect("stored");
        assert_eq!(loaded.expires_at(), renewed.expires_at());
    }

    #[test]
    fn an_expiry_is_believed_only_from_the_leader_or_while_no_leader_is_heard() {
        let (by, other) = (NodeId::from_raw(1), NodeId::from_raw(2));
        let silent = |seconds| Some(Duration::from_secs(seconds));
        assert!(is_believed(by, Some(by), silent(0)));
        assert!(is_believed(by, None, silent(0)));
        assert!(is_believed(by, Some(other), silent(3)));
        assert!(!is_believed(by, Some(other), silent(1)));
    }

    #[test]
    fn a_certificate_from_the_future_is_renewed_only_if_the_other_clocks_agree() {
        let (root, identity) = manager();
        let request = identity.key().request().expect("signed");
        let ahead = NOW.after(DAY * 365);
        let issued = root.issue(&request, identity.node_id(), Role::Manager, ahead, LIFE);
        let postdated = identity.renewed(issued.expect("issued")).expect("the same node");
        assert!(is_postdated(&postdated, NOW.after(DAY)));
        assert!(!is_postdated(&postdated, ahead));
        assert!(!is_postdated(&postdated, Timestamp::default()), "the clock was never set");
        let near = Some(NOW.after(Duration::from_secs(2)));
        assert!(clocks_agree(NOW, &[near, Some(NOW)]));
        assert!(!clocks_agree(NOW, &[near, Some(ahead)]), "the local clock may be behind");
        assert!(!clocks_agree(NOW, &[near, None]) && !clocks_agree(NOW, &[]));
    }

    #[test]
    fn a_clock_that_was_never_set_is_not_used_for_certificates() {
        let own = NOW.after(DAY);
        assert_eq!(issue_time(Timestamp::default(), NOW, own), own);
        assert_eq!(issue_time(NOW.after(DAY * 2), NOW, own), NOW.after(DAY * 2));
        assert_eq!(
            issue_time(NOW, NOW, own),
            NOW,
            "the clock is behind, but not before the founding"
        );
    }
}
