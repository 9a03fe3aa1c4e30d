//! The member list for the mesh, read from the newest view of the replica, and the epoch of this node.
//! Each recovery of a cluster begins a new epoch. [`crate::recovery::epoch`] decides what happens when this node
//! meets a node of another epoch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use swarm_model::epoch::Epoch;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::public_key::PublicKey;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_net::late::Late;
use swarm_net::transport::{Foreign, Members, Membership};
use swarm_net::views::Views;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a report of an expired certificate stays valid. Peers redial at shorter intervals than this. Attempts
/// to impersonate a member count as one series if they are less than this time apart.
const LATELY: Duration = Duration::from_secs(60);
/// After being offline, a node waits up to this long to be accepted by the managers that its replica lists. Once
/// this time has passed, the node also trusts managers that its replica does not list.
const WARY: Duration = Duration::from_secs(10);
/// How long `swarm doctor` reports an attempt to impersonate a member.
const IMPOSTOR_SHOWN: Duration = Duration::from_secs(24 * 3600);
/// Maximum number of queued meetings. A meeting is a contact with a node of another epoch. Further meetings are
/// dropped, which is harmless because peers redial.
const MEETINGS: usize = 64;

/// The members according to the replica. The replica is attached later, because the mesh is bound before the
/// replica is opened.
#[derive(Debug, Default)]
pub struct ReplicaMembers {
    views: Late<Views>,
    /// When this node came back online with a replica from an earlier run.
    back_since: OnceLock<Instant>,
    /// This node, and the nodes that have accepted its certificate since `back_since`.
    accepted_by: Mutex<BTreeSet<NodeId>>,
    /// The epoch from the data directory, used while the replica is empty.
    noted: OnceLock<Epoch>,
    /// Meetings with nodes of other epochs that have not been evaluated yet. Only the newest meeting with each
    /// manager is kept. Workers are not trusted, so they all share the key `None`.
    met: watch::Sender<BTreeMap<Option<NodeId>, Foreign>>,
    /// The peer that last reported this node's certificate as expired.
    outdated: watch::Sender<Option<NodeId>>,
    /// Members whose certificates have expired according to the local clock. Each entry holds the certificate's
    /// expiry and the time when the member presented the certificate.
    expired: Mutex<BTreeMap<NodeId, (Timestamp, Instant)>>,
    /// Members that another party tried to impersonate with a certificate for a different key. Each entry holds
    /// the time of the last attempt.
    impostors: Mutex<BTreeMap<NodeId, Instant>>,
    /// For each member whose key is not recorded in the replica, the keys that were seen in its certificates. At
    /// most two keys are kept per member.
    shown: Mutex<BTreeMap<NodeId, Vec<PublicKey>>>,
    /// When members reported that their daemons are stopping.
    stopped: Mutex<BTreeMap<NodeId, Instant>>,
}

impl ReplicaMembers {
    /// Sets the replica; only the first call has an effect.
    pub fn follow(&self, views: Views) {
        self.views.set(views);
    }

    /// Records that this node, `me`, was offline. The cluster's CA may have been replaced meanwhile.
    pub(crate) fn came_back(&self, me: NodeId) {
        let _first_counts = self.back_since.set(Instant::now());
        self.accepted_by(me);
    }

    /// Whether to distrust nodes that are not in `view`. Their certificates may come from a CA that was replaced
    /// while this node was offline. The distrust ends when a majority of the managers has accepted this node's
    /// certificate. That proves that the CA is still valid, because only a minority of the managers can have
    /// missed a replacement. The distrust also ends after [`WARY`], because all managers in `view` may have been
    /// replaced by new managers. This node then has no choice but to trust the unlisted nodes.
    fn is_wary(&self, view: &View) -> bool {
        if self.back_since.get().is_none_or(|since| since.elapsed() >= WARY) {
            return false;
        }
        // The view shows a CA replacement in progress, which may have finished while this node was offline.
        if view.cluster.as_ref().is_some_and(|cluster| cluster.authority.is_being_replaced()) {
            return true;
        }
        let accepted = self.accepted_by.lock().unwrap_or_else(PoisonError::into_inner);
        let managers = view.nodes.values().filter(|node| node.spec.role == Role::Manager);
        let (mut all, mut confirm) = (0, 0);
        for node in managers {
            all += 1;
            // A manager without a recorded key does not count, because its certificate may be forged.
            confirm +=
                usize::from(node.certificate.public_key.is_some() && accepted.contains(&node.id));
        }
        confirm * 2 <= all
    }

    /// Sets the epoch to use while the replica has no epoch; only the first call has an effect.
    pub fn note_epoch(&self, epoch: Epoch) {
        let _first_counts = self.noted.set(epoch);
    }

    /// Waits until [`Self::take_meetings`] has a meeting to return. Cancel safe.
    pub(crate) async fn until_met(&self) {
        let mut meetings = self.met.subscribe();
        // The sender is part of `self`, so the channel stays open.
        meetings.wait_for(|met| !met.is_empty()).await.ok();
    }

    /// Takes the meetings since the last call.
    pub(crate) fn take_meetings(&self) -> Vec<Foreign> {
        self.met.send_replace(BTreeMap::new()).into_values().collect()
    }

    /// The peer that refused this node because, by the peer's clock, this node's certificate has expired.
    pub(crate) fn outdated_by(&self) -> watch::Receiver<Option<NodeId>> {
        self.outdated.subscribe()
    }

    /// Whether the daemon of `node` has reported within the last `time` that it is stopping.
    pub(crate) fn has_stopped(&self, node: NodeId, time: Duration) -> bool {
        let stopped = self.stopped.lock().unwrap_or_else(PoisonError::into_inner);
        stopped.get(&node).is_some_and(|at| at.elapsed() < time)
    }

    /// The members that another party tried to impersonate within the last day, with a certificate for a different
    /// key.
    pub(crate) fn impersonated(&self) -> Vec<NodeId> {
        let impostors = self.impostors.lock().unwrap_or_else(PoisonError::into_inner);
        let lately = impostors.iter().filter(|(_, at)| at.elapsed() < IMPOSTOR_SHOWN);
        lately.map(|(node, _)| *node).collect()
    }

    /// Remembers the key that a member without a recorded key has presented. Returns false if a different key was
    /// also seen for the same member.
    pub(crate) fn is_only_key(&self, node: NodeId, key: PublicKey) -> bool {
        let mut shown = self.shown.lock().unwrap_or_else(PoisonError::into_inner);
        let keys = shown.entry(node).or_default();
        if keys.len() < 2 && !keys.contains(&key) {
            keys.push(key);
        }
        keys.len() == 1
    }

    /// When the certificate of `node` expired, if the node was recently refused because of that expiry.
    pub(crate) fn expired_at(&self, node: NodeId) -> Option<Timestamp> {
        let expired = self.expired.lock().unwrap_or_else(PoisonError::into_inner);
        let (end, shown) = expired.get(&node)?;
        (shown.elapsed() < LATELY).then_some(*end)
    }
}

impl Members for ReplicaMembers {
    fn membership(&self, node: NodeId) -> Membership {
        let Some(views) = self.views.get() else { return Membership::Unknown };
        let view = views.peek();
        if view.removed_nodes.contains(&node) {
            return Membership::Removed;
        }
        match view.nodes.get(&node) {
            Some(node) => Membership::Member(node.spec.role),
            None if view.nodes.is_empty() => Membership::Unknown,
            None if self.is_wary(&view) => Membership::Unconfirmed,
            None => Membership::Unlisted,
        }
    }

    fn key(&self, node: NodeId) -> Option<PublicKey> {
        self.views.get()?.peek().nodes.get(&node)?.certificate.public_key
    }

    fn impostor(&self, node: NodeId) {
        let mut impostors = self.impostors.lock().unwrap_or_else(PoisonError::into_inner);
        let before = impostors.insert(node, Instant::now());
        // The impostor redials every second, so log only the first of a series of attempts.
        if before.is_none_or(|at| at.elapsed() >= LATELY) {
            tracing::error!(
                peer = %node,
                "refused a certificate in this member's name: its key differs from the recorded \
                 one. Somebody has the key of the cluster's CA"
            );
        }
    }

    fn epoch(&self) -> Option<Epoch> {
        let replicated =
            self.views.get().and_then(|views| Some(views.peek().cluster.as_ref()?.epoch));
        replicated.or_else(|| self.noted.get().copied())
    }

    fn accepted_by(&self, node: NodeId) {
        let mut accepted = self.accepted_by.lock().unwrap_or_else(PoisonError::into_inner);
        accepted.insert(node);
    }

    fn met(&self, other: Foreign) {
        if self.membership(other.node) == Membership::Unconfirmed {
            return;
        }
        let key = (other.role == Role::Manager).then_some(other.node);
        self.met.send_modify(|met| {
            if met.len() < MEETINGS || met.contains_key(&key) {
                met.insert(key, other);
            }
        });
    }

    fn expired(&self, node: NodeId, expired_at: Timestamp) {
        let mut expired = self.expired.lock().unwrap_or_else(PoisonError::into_inner);
        if expired.insert(node, (expired_at, Instant::now())).is_none() {
            tracing::warn!(
                peer = %node,
                %expired_at,
                "a node's certificate has expired according to this node's clock"
            );
        }
    }

    fn outdated(&self, by: NodeId) {
        self.outdated.send_replace(Some(by));
    }

    fn stopped(&self, node: NodeId) {
        let mut stopped = self.stopped.lock().unwrap_or_else(PoisonError::into_inner);
        stopped.insert(node, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use swarm_model::authority::{Authority, FormerAuthority};
    use swarm_model::cluster::Cluster;
    use swarm_model::fuzz::sample;

    #[test]
    fn with_two_keys_for_one_member_neither_is_trusted() {
        let members = ReplicaMembers::default();
        let [node, other] = [1, 2].map(NodeId::from_raw);
        let keys = [1, 2, 3].map(|byte| PublicKey::from_bytes([byte; 32]));
        assert!(members.is_only_key(node, keys[0]) && members.is_only_key(node, keys[0]));
        assert!(members.is_only_key(other, keys[1]));
        assert!(!members.is_only_key(node, keys[1]) && !members.is_only_key(node, keys[2]));
        assert!(!members.is_only_key(node, keys[0]), "the first key may be the impostor's");
    }

    /// The member list of node `me`, which was offline. `me` is manager 1 or worker 9. Its replica lists managers
    /// 1 to 4, and has no key for manager 4.
    fn returned(me: u128, is_being_replaced: bool) -> ReplicaMembers {
        let node = |id: u128| {
            let role = if id == 9 { Role::Worker } else { Role::Manager };
            let mut node = sample::node(NodeId::from_raw(id), role);
            node.certificate.public_key = (id != 4).then(|| PublicKey::from_bytes([1; 32]));
            (node.id, Arc::new(node))
        };
        let (certificate, bridge) = (Vec::new(), Vec::new());
        let former = vec![FormerAuthority { certificate, bridge, trusted: is_being_replaced }];
        let authority = Authority { number: 1, former };
        let cluster = Some(Arc::new(Cluster { authority, ..sample::cluster() }));
        let nodes = [1, 2, 3, 4, 9].into_iter().map(node).collect();
        let members = ReplicaMembers::default();
        members
            .follow(watch::channel(Arc::new(View { nodes, cluster, ..View::default() })).1.into());
        members.came_back(NodeId::from_raw(me));
        members
    }

    #[test(paused)]
    async fn an_unlisted_node_is_trusted_after_most_managers_or_if_they_do_not_answer() {
        let unlisted = NodeId::from_raw(7);
        let (role, certificate, epoch) = (Role::Manager, Vec::new(), Epoch::FIRST.next(7));
        let told = Foreign { node: unlisted, role, certificate, epoch, left_out: false };
        let check = |me, is_being_replaced, accepted_by: &[u128], expect| {
            let members = returned(me, is_being_replaced);
            for node in accepted_by {
                members.accepted_by(NodeId::from_raw(*node));
            }
            members.met(told.clone());
            assert_eq!(members.membership(unlisted), expect, "n{me}: {accepted_by:?}");
            let counts = !members.take_meetings().is_empty();
            assert_eq!(
                counts,
                expect == Membership::Unlisted,
                "the epoch of an unconfirmed node is ignored"
            );
            members
        };
        for (me, few, most) in [(1, &[2, 4, 7, 9], &[2, 3][..]), (9, &[1, 2, 4, 7], &[1, 2, 3])] {
            check(me, false, few, Membership::Unconfirmed);
            check(me, false, most, Membership::Unlisted);
            let members = check(me, true, most, Membership::Unconfirmed);
            tokio::time::advance(WARY).await;
            assert_eq!(members.membership(unlisted), Membership::Unlisted);
        }
    }

    #[test(one_thread)]
    async fn meetings_with_workers_do_not_displace_the_one_with_a_manager() {
        let members = ReplicaMembers::default();
        let told = |id, role| {
            let (node, epoch) = (NodeId::from_raw(id), Epoch::FIRST.next(7));
            Foreign { node, role, certificate: Vec::new(), epoch, left_out: true }
        };
        members.met(told(1, Role::Manager));
        (2..=200).for_each(|id| members.met(told(id, Role::Worker)));
        members.until_met().await;
        assert_eq!(members.take_meetings(), [told(200, Role::Worker), told(1, Role::Manager)]);
        assert!(members.take_meetings().is_empty());
        (1..=200).for_each(|id| members.met(told(id, Role::Manager)));
        assert_eq!(members.take_meetings().len(), MEETINGS);
    }
}
