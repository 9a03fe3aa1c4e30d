//! Records the public keys of members that joined before the cluster recorded keys. Once a member's key is
//! recorded, `swarm_net` refuses certificates that name the member but contain a different key. See
//! docs/design/net.md, *Identity*.

use std::sync::Arc;
use std::time::Duration;

use swarm_model::command::Op;
use swarm_model::id::NodeId;
use swarm_model::public_key::PublicKey;
use swarm_model::view::View;
use swarm_state::readers::{SETTLED, all_read};

use crate::core::Core;

/// Pause after a failure to record a key.
const RETRY: Duration = Duration::from_secs(1);

/// Returns `key` if it can be recorded for the node `id`. That requires that all members run a version that can
/// read log records with keys. `own` is the id of this node, the leader.
pub(crate) fn readable(view: &View, own: NodeId, id: NodeId, key: PublicKey) -> Option<PublicKey> {
    all_read(view, own, &Op::PinKey { id, key }).then_some(key)
}

/// Whether the key of `node` should be recorded: the node has no recorded key yet, and all members can read log
/// records with keys. Once the CA has been replaced, no more keys are recorded, because anyone who holds the
/// former CA's key could present a false node key.
fn lacks_key(view: &View, own: NodeId, node: NodeId, key: PublicKey) -> bool {
    let record = view.nodes.get(&node);
    record.is_some_and(|record| record.certificate.public_key.is_none())
        && view.cluster.as_ref().is_none_or(|cluster| cluster.authority.number == 0)
        && readable(view, own, node, key).is_some()
}

/// Records the key of `node` if necessary. Runs on the leader during a session with `node`, which has presented a
/// certificate with `key`.
pub(crate) async fn record(core: &Core, node: NodeId, key: PublicKey) {
    let mut views = core.consensus.cluster_views();
    let lacks = |view: &Arc<View>| lacks_key(view, core.id, node, key);
    while views.wait_for(lacks).await.is_ok() {
        core.members.is_only_key(node, key);
        let changed = views.wait_for(|view| !lacks(view));
        if tokio::time::timeout(SETTLED, changed).await.is_ok() {
            continue;
        }
        if !core.members.is_only_key(node, key) {
            tracing::error!(
                peer = %node,
                "this member's certificates had two different keys, so none is recorded. Somebody has the key \
                 of the cluster's CA"
            );
            break;
        }
        let recorded =
            core.consensus.propose(&core.own_command(Op::PinKey { id: node, key })).await;
        match recorded.map(|applied| applied.outcome) {
            Ok(Ok(_)) => tracing::info!(peer = %node, %key, "the node's key is recorded"),
            Ok(Err(error)) => {
                tracing::warn!(peer = %node, %error, "the node's key is not recorded")
            }
            Err(error) => {
                tracing::debug!(peer = %node, %error, "the node's key is not recorded yet");
                tokio::time::sleep(RETRY).await;
            }
        }
    }
    // The daemon is shutting down, or the key stays unknown.
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::fuzz::sample;
    use swarm_model::node::Role;

    const KEY: PublicKey = PublicKey::from_bytes([7; 32]);

    fn view(versions: &[&str], key: Option<PublicKey>) -> View {
        let node = |(number, version): (u32, &&str)| {
            let id = NodeId::from_raw(number.into());
            let mut node = sample::node(id, Role::Manager);
            (node.description.version, node.certificate.public_key) = ((*version).to_owned(), key);
            (id, Arc::new(node))
        };
        View { nodes: (1..).zip(versions).map(node).collect(), ..View::default() }
    }

    #[test]
    fn a_key_is_recorded_once_and_not_before_all_members_can_read_it() {
        let new = env!("CARGO_PKG_VERSION");
        let lacks =
            |view: &View, node| lacks_key(view, NodeId::from_raw(1), NodeId::from_raw(node), KEY);
        assert!(lacks(&view(&[new, new, new], None), 2));
        assert!(!lacks(&view(&[new, new, "0.2.0"], None), 2), "node 3 cannot read the record");
        assert!(!lacks(&view(&[new, new, new], Some(KEY)), 2), "the key is recorded");
        assert!(!lacks(&view(&[new], None), 2), "the node is not a member");
    }
}
