//! The managers' part: they give running nodes the keys for their slots, and locked members the missing half.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_model::autolock::UnlockMethods;
use swarm_model::id::{NodeId, SealingKeyId};
use swarm_model::node::{Reachability, Role};
use swarm_model::view::View;
use swarm_net::frame::{self, FrameError};
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::Peer;

use super::messages::{LockAsk, LockGrant, UnlockAsk, UnlockSubnet};
use super::unlock_key::UnlockKey;
use crate::core::Core;
use crate::keys::ManagerKeys;
use crate::membership::sealing;
use crate::propose;

const DEADLINE: Duration = Duration::from_secs(5);
const SUBNETS_MAX: usize = 16;
/// How long after its start a manager without a leader unlocks only the nodes that can elect one.
const VOTERS_FIRST: Duration = Duration::from_secs(30);

fn unavailable(reason: impl Into<String>) -> Refusal {
    Refusal::new(RefusalCode::Unavailable, reason)
}

pub(super) fn malformed(error: FrameError) -> Refusal {
    Refusal::new(RefusalCode::Malformed, error.to_string())
}

pub(crate) fn is_manager(view: &View, node: NodeId) -> bool {
    view.nodes.get(&node).is_some_and(|it| it.spec.role == Role::Manager)
}

/// Decrypts the unlock key `id`.
pub(crate) async fn open(core: &Core, id: SealingKeyId) -> Result<UnlockKey, String> {
    let view = core.consensus.view();
    if !is_manager(&view, core.id) || core.standing.fence.is_some() {
        return Err("only managers have the unlock key".to_owned());
    }
    let sealed = view.autolock.as_ref().and_then(|it| it.keys.iter().find(|it| it.0 == id));
    let (_, sealed) =
        sealed.ok_or_else(|| format!("the manager has no unlock key {}", id.short()))?;
    let key = sealing::open(core, UnlockKey::secret(id), sealed).await?;
    UnlockKey::of_bytes(key.as_slice()).ok_or_else(|| "the unlock key is damaged".to_owned())
}

/// What a joining node needs in order to encrypt its first files.
pub(crate) async fn for_new(
    core: &Core,
    node: NodeId,
) -> Result<Option<(UnlockMethods, LockGrant)>, Refusal> {
    let wanted = core.consensus.view().autolock.as_ref().and_then(|it| it.methods.zip(it.key()));
    let Some((methods, id)) = wanted else { return Ok(None) };
    Ok(Some((methods, open(core, id).await.map_err(unavailable)?.grant(node, &[]))))
}

/// Like [`for_new`], from the state and the keys in a backup.
pub(crate) fn for_restored(
    view: &View,
    keys: &ManagerKeys,
    node: NodeId,
) -> Option<(UnlockMethods, LockGrant)> {
    let state = view.autolock.as_ref()?;
    let (id, sealed) = state.keys.last()?;
    let key = UnlockKey::of_bytes(&sealing::open_with(keys, UnlockKey::secret(*id), sealed)?)?;
    Some((state.methods?, key.grant(node, &[])))
}

/// Gets this node's grant from a manager.
pub(crate) async fn obtain(core: &Core, ask: &LockAsk) -> Result<LockGrant, String> {
    // A manager that opens the key now also stores the sealing key, which it needs when it starts alone.
    let mut result = open(core, ask.key).await.map(|it| it.grant(core.id, &ask.subnets));
    let view = core.consensus.view();
    let up = view.nodes.values().filter(|it| it.status.reachability != Reachability::Down);
    let others: Vec<_> =
        up.map(|it| it.id).filter(|it| *it != core.id && is_manager(&view, *it)).collect();
    // Only another manager sees this node's address behind a NAT.
    for manager in others {
        let (body, deadline) = (frame::encode(ask), core.stretch(DEADLINE));
        match core.transport.call(manager, Method::LockGrant, body, deadline).await {
            Ok(grant) => return frame::decode(&grant).map_err(|it| it.to_string()),
            Err(error) if result.is_err() => result = Err(error.to_string()),
            Err(_unneeded) => {}
        }
    }
    result
}

/// Answers [`Method::LockGrant`].
pub(crate) async fn serve_grant(
    core: Arc<Core>,
    from: Peer,
    body: Bytes,
) -> Result<Bytes, Refusal> {
    let LockAsk { key, mut subnets } = frame::decode(&body).map_err(malformed)?;
    if core.consensus.view().autolock.as_ref().and_then(|it| it.key()) != Some(key) {
        return Err(unavailable("the manager has another unlock key"));
    }
    subnets.truncate(SUBNETS_MAX);
    let seen = from.addr.ip().to_canonical();
    if !seen.is_unspecified() && !subnets.iter().any(|it| it.contains(seen)) {
        subnets.push(UnlockSubnet(seen, if seen.is_ipv4() { 32 } else { 64 }));
    }
    let key = open(&core, key).await.map_err(unavailable)?;
    Ok(frame::encode(&key.grant(from.node_id, &subnets)))
}

/// Decides about a genuine ticket for `subnets`. Pure.
fn judge(
    view: &View,
    ask: &UnlockAsk,
    subnets: &[UnlockSubnet],
    from: IpAddr,
) -> Result<(), String> {
    let (Some(_member), Some(state)) = (view.nodes.get(&ask.node), &view.autolock) else {
        return Err("this node is not a member of the cluster".to_owned());
    };
    if state.methods.is_some_and(|it| !it.peers) {
        Err("the cluster no longer unlocks by peers".to_owned())
    } else if !state.keys.iter().skip(state.oldest_key_of(ask.node)).any(|it| it.0 == ask.key) {
        Err("this disk is an old copy: the node has changed its key since".to_owned())
    } else if !subnets.iter().any(|it| it.contains(from)) {
        Err(format!("{from} is outside the subnet in which this node last ran"))
    } else {
        Ok(())
    }
}

/// Whether a manager that has run for `uptime` unlocks `node` although no leader confirms its replica. Pure.
fn decides_alone(voters: &BTreeSet<NodeId>, node: NodeId, uptime: Duration) -> bool {
    voters.contains(&node) || uptime >= VOTERS_FIRST
}

/// Answers [`Method::Unlock`].
pub(crate) async fn serve_unlock(
    core: Arc<Core>,
    from: SocketAddr,
    body: Bytes,
) -> Result<Bytes, Refusal> {
    let ask: UnlockAsk = frame::decode(&body).map_err(malformed)?;
    let key = open(&core, ask.key).await.map_err(unavailable)?;
    let forged = || Refusal::new(RefusalCode::Invalid, "the ticket is not of this node");
    let (subnets, half) = key.redeem(ask.node, &ask.ticket).ok_or_else(forged)?;
    // The replica may lack a removal. After a power cut, however, no leader exists until voters are unlocked.
    let is_current = propose::read_barrier(&core).await.is_ok();
    judge(&core.consensus.view(), &ask, &subnets, from.ip()).map_err(|reason| {
        tracing::warn!(peer = %ask.node, %from, reason, "refused to unlock a node");
        Refusal::new(RefusalCode::NotAllowed, reason)
    })?;
    // Without a leader, the opinion of gossip must not keep a whole site locked.
    if is_current && core.heard().contains(&ask.node) {
        return Err(unavailable("the node still seems to run, so this disk may be a copy"));
    }
    let (now, start) = (core.clock.now(), core.started_at);
    let uptime = now.since(start).max(start.since(now));
    if !is_current && !decides_alone(&core.consensus.status_now().voters, ask.node, uptime) {
        return Err(unavailable("the manager waits for a leader"));
    }
    tracing::info!(peer = %ask.node, %from, "unlocking a node");
    Ok(frame::encode(&half))
}

#[cfg(test)]
mod tests {
    use swarm_model::autolock::{Autolock, NodeLock};
    use swarm_model::fuzz::sample;

    use super::*;

    #[test]
    fn only_a_member_with_its_newest_disk_on_its_subnet_is_unlocked() {
        let (id, key) = (NodeId::from_raw(1), SealingKeyId::from_raw);
        let allows = |methods: &str, node, used, from: [u8; 4]| {
            let state = Autolock {
                methods: methods.parse().ok(),
                keys: [1, 2, 3].map(|it| (key(it), Default::default())).into(),
                nodes: [(id, NodeLock { key: Some(key(2)), ..NodeLock::default() })].into(),
                ..Autolock::default()
            };
            let nodes = [(id, Arc::new(sample::node(id, Role::Worker)))].into_iter().collect();
            let view = View { nodes, autolock: Some(Arc::new(state)), ..View::default() };
            let ask = UnlockAsk {
                node: NodeId::from_raw(node),
                key: key(used),
                ticket: Default::default(),
            };
            judge(&view, &ask, &[UnlockSubnet([10, 0, 0, 7].into(), 24)], from.into()).is_ok()
        };
        let home = [10, 0, 0, 9];
        assert!(
            allows("peers", 1, 2, home) && allows("peers", 1, 3, home) && allows("off", 1, 2, home)
        );
        assert!(!allows("peers", 2, 2, home), "no member");
        assert!(!allows("peers", 1, 1, home), "an old copy");
        assert!(!allows("peers", 1, 2, [10, 0, 1, 9]), "another subnet");
        assert!(!allows("tpm", 1, 2, home), "the method was removed");
    }

    #[test]
    fn a_node_without_a_vote_waits_for_the_election() {
        let [voter, standby] = [1, 2].map(NodeId::from_raw);
        let voters = BTreeSet::from([voter]);
        assert!(decides_alone(&voters, voter, Duration::ZERO));
        assert!(!decides_alone(&voters, standby, VOTERS_FIRST / 2));
        assert!(decides_alone(&voters, standby, VOTERS_FIRST), "tasks need no quorum");
    }
}
