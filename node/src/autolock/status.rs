//! What users see of autolock: the state of each node, and which nodes return from a power cut. Pure.

use serde::{Deserialize, Serialize};
use swarm_model::id::NodeId;
use swarm_model::node::{Reachability, Role};
use swarm_model::view::View;
use utoipa::ToSchema;

/// The setting of autolock, and its effect.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
pub struct AutolockStatus {
    /// The ways to unlock; `None` if autolock is off.
    pub methods: Option<String>,
    /// The members, by name.
    pub nodes: Vec<AutolockNode>,
}

/// The state of a node's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum FileState {
    /// Not encrypted, as the setting says.
    Plain,
    /// Encrypted, as the setting says.
    Encrypted,
    /// The node has not completed the last change.
    Pending,
}

/// A node's last report about autolock.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
pub struct AutolockNode {
    /// The node.
    #[serde(rename = "ID")]
    pub id: NodeId,
    /// Its name.
    pub hostname: String,
    /// Its role.
    pub role: Role,
    /// A locked node is down.
    pub status: Reachability,
    /// Its files.
    pub files: FileState,
    /// The ways to unlock that it has set up.
    pub methods: String,
    /// The id of the unlock key that opens it.
    #[serde(rename = "KeyID")]
    pub key_id: String,
    /// Whether it starts without a person after a power cut of all nodes.
    pub unattended: bool,
    /// What has failed on the node.
    pub error: String,
}

pub(crate) fn of(view: &View) -> AutolockStatus {
    let state = view.autolock.clone().unwrap_or_default();
    let report = |id: NodeId| state.nodes.get(&id).cloned().unwrap_or_default();
    let starts_alone = |id: NodeId| {
        let it = report(id);
        let by_hub = it.methods.hub
            && !it.problem.contains(super::hub::FAILED)
            && state.methods.is_none_or(|it| it.hub);
        it.key.is_none() || it.methods.tpm.is_some() || by_hub
    };
    let by_peers = state.methods.is_none_or(|it| it.peers)
        && view.nodes.values().any(|it| it.spec.role == Role::Manager && starts_alone(it.id));
    let nodes = view.nodes.values().map(|node| {
        let it = report(node.id);
        AutolockNode {
            id: node.id,
            hostname: node.description.hostname.clone(),
            role: node.spec.role,
            status: node.status.reachability,
            files: match it.key {
                _ if state.number > 0 && !state.is_done(node.id) => FileState::Pending,
                Some(_) => FileState::Encrypted,
                None => FileState::Plain,
            },
            methods: it.key.map(|_| it.methods.to_string()).unwrap_or_default(),
            key_id: it.key.map(|it| it.short()).unwrap_or_default(),
            unattended: starts_alone(node.id) || it.methods.peers && by_peers,
            error: it.problem,
        }
    });
    let mut nodes: Vec<_> = nodes.collect();
    nodes.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    AutolockStatus { methods: state.methods.map(|it| it.to_string()), nodes }
}
