//! Gives new keys to the other managers. A majority has to store a key before the cluster uses it.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarm_gate::backend::ProposeError;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::ordering::OrderBy as _;
use swarm_net::rpc::Method;

use crate::core::Core;

/// Deadline of a call to another manager.
const DEADLINE: Duration = Duration::from_secs(5);
/// How long to wait for all managers, counted from the start of the calls. After that, a majority is enough.
const COURTESY: Duration = Duration::from_millis(500);

/// The other managers, the leader first.
pub(crate) fn other_managers(core: &Core) -> Vec<NodeId> {
    let (view, leader) = (core.consensus.view(), core.leader());
    let nodes = view.nodes.values().filter(|node| node.spec.role == Role::Manager);
    let mut others: Vec<_> = nodes.map(|node| node.id).filter(|id| *id != core.id).collect();
    others.order_by_key(|id| Some(*id) != leader);
    others
}

/// Sends a key to the managers in `others`, by calling the RPC `method` with `body`. Waits until a majority of the
/// voters has the key. The remaining managers can fetch the key later. A witness gets no key, so with a
/// witness both managers have to store it.
///
/// # Errors
/// When no majority has stored the key. Some managers may have the key nevertheless.
pub(crate) async fn hand_out(
    core: &Core,
    (method, body): (Method, Bytes),
    others: &[NodeId],
) -> Result<(), ProposeError> {
    let call = |manager: NodeId| {
        let call = core.transport.call(manager, method, body.clone(), DEADLINE);
        async move { call.await.ok().map(|_taken| manager) }
    };
    let mut calls: FuturesUnordered<_> = others.iter().copied().map(call).collect();
    let voters = core.consensus.status_now().voters;
    let mut have = BTreeSet::from([core.id]);
    let courtesy = tokio::time::sleep(COURTESY);
    tokio::pin!(courtesy);
    loop {
        let count = voters.intersection(&have).count();
        tokio::select! {
            answer = calls.next() => match answer {
                Some(taken) => have.extend(taken),
                None if count * 2 > voters.len() => return Ok(()),
                None => {
                    let view = core.consensus.view();
                    let all = voters.iter().filter(|id| !view.nodes.is_witness(**id)).count();
                    let reason = format!(
                        "only {count} of {all} voting managers have stored the new key: see `swarm node ls`"
                    );
                    return Err(ProposeError::Unavailable { reason });
                }
            },
            () = &mut courtesy, if count * 2 > voters.len() => return Ok(()),
        }
    }
}
