//! `/v1/doctor` and `/v1/volume-sizes`: measurements on the machines of nodes. They need no quorum.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::response::Response;
use futures::future::join_all;
use http::StatusCode;
use swarm_control::node_names::NodeNames;
use swarm_gate::remote::checkup_messages::{Checkup, Question};
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::kind::Kind;

use crate::data::volumes;
use crate::errors::ApiError;
use crate::serving::request::Params;
use crate::serving::{answer, resolve};
use crate::state::Api;
use crate::types::{VolumeSize, VolumeSizes};
#[cfg(test)]
use swarm_gate::remote::finding::Finding;

/// The number of ids that fit into one call.
const VOLUMES_PER_CALL: usize = 2000;

/// The node that the parameter `node` names.
pub(crate) fn node(api: &Api, params: &Params) -> Result<NodeId, ApiError> {
    let (view, this) = (api.backend.view(), api.backend.node_id());
    let named = params.allow(&["node", "stale"])?.text("node");
    named.map_or(Ok(this), |it| Ok(resolve::node(&view, it, this)?.id))
}

pub(crate) async fn ask(api: &Api, node: NodeId, asked: Question) -> Result<Checkup, ApiError> {
    api.backend.checkup(node, asked).await.map_err(|why| {
        ApiError::unavailable(format!(
            "node {}: {why}",
            NodeNames::of(&api.backend.view()).get(node)
        ))
    })
}

/// Runs the checks of `swarm doctor` on a node.
#[cfg_attr(test, utoipa::path(get, path = "/v1/doctor", tag = "nodes",
    params(("node" = Option<String>, Query, description = "default: this node")),
    responses((status = 200, description = "the findings", body = [Finding]))))]
pub(crate) async fn doctor(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    let found = ask(&api, node(&api, &params)?, Question::Doctor).await?;
    Ok(answer::json(StatusCode::OK, &found.findings))
}

/// Measures the volumes on all nodes that have their data.
#[cfg_attr(test, utoipa::path(get, path = "/v1/volume-sizes", tag = "volumes",
    responses((status = 200, description = "the sizes", body = VolumeSizes))))]
pub(crate) async fn volume_sizes(
    State(api): State<Api>,
    params: Params,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let (view, mut by_node) = (api.backend.view(), BTreeMap::<NodeId, Vec<ObjectId>>::new());
    for volume in view.objects.values().filter(|it| it.spec.kind() == Kind::Volume) {
        for node in volumes::status(&view, volume).nodes {
            by_node.entry(node.id).or_default().push(volume.id);
        }
    }
    let (mut nodes, mut calls, mut all) = (Vec::new(), Vec::new(), VolumeSizes::default());
    for (node, ids) in by_node {
        for ids in ids.chunks(VOLUMES_PER_CALL) {
            nodes.push(node);
            calls.push(api.backend.checkup(node, Question::Volumes(ids.to_vec())));
        }
    }
    for (found, node) in join_all(calls).await.into_iter().zip(nodes) {
        let size = |(id, bytes)| VolumeSize { id, node, bytes };
        match found {
            Ok(found) => all.sizes.extend(found.volumes.into_iter().map(size)),
            Err(_silent) => all.missing.push(NodeNames::of(&view).get(node).to_string()),
        }
    }
    Ok(answer::json(StatusCode::OK, &all))
}
