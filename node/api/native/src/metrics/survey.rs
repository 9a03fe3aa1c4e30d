//! Asks several nodes about their resource use, and names those that do not answer.

use futures::{FutureExt as _, StreamExt as _, stream};
use swarm_gate::remote::metrics::{Answer, Question};
use swarm_model::id::NodeId;
use swarm_model::ordering::OrderBy as _;
use swarm_model::view::View;

use crate::state::Api;
use crate::types::MissingSamples;

const NODES_AT_ONCE: usize = 32;

/// Passes each answer to `take`. Does not wait for a node that this node no longer hears.
pub(super) async fn ask(
    api: &Api,
    view: &View,
    nodes: Vec<NodeId>,
    question: &Question,
    mut take: impl FnMut(NodeId, Answer),
) -> Vec<MissingSamples> {
    let (heard, mut calls, mut missing) = (api.backend.heard(), Vec::new(), Vec::new());
    for node in nodes.into_iter().filter(|it| !view.nodes.is_witness(*it)) {
        let is_heard = node == api.backend.node_id() || heard.contains(&node);
        let call = async move {
            match is_heard {
                true => (node, api.backend.metrics(node, question.clone()).await),
                false => (node, Err("it cannot be reached".to_owned())),
            }
        };
        calls.push(call.boxed());
    }
    let mut answers = stream::iter(calls).buffer_unordered(NODES_AT_ONCE).boxed();
    while let Some((node, answer)) = answers.next().await {
        match answer {
            Ok(answer) => take(node, answer),
            Err(error) => {
                let hostname = view.nodes.get(&node).map(|it| it.description.hostname.clone());
                missing.push(MissingSamples {
                    node,
                    hostname: hostname.unwrap_or_default(),
                    error,
                });
            }
        }
    }
    missing.order_by_key(|it| it.node);
    missing
}
