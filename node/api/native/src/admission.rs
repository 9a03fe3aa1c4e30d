//! The checks of a change that run before its proposal, because the state machine cannot make them.

use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::kind::Kind;
use swarm_model::network::NetworkSpec;
use swarm_model::object::{Declaration as _, ObjectSpec};
use swarm_model::outcome::Rejection;
use swarm_model::spec_error::SpecError;
use swarm_node::gate::Pass;

use super::errors::ApiError;
use super::new_ports;

/// Checks the networks and the published ports that `op` adds to the cluster.
///
/// # Errors
/// When a new network has a reserved name, or a new port is in use on this node.
pub(super) async fn check(backend: &Pass, op: &Op) -> Result<(), ApiError> {
    if let Some(error) = reserved_name(op) {
        return Err(ApiError::from(Rejection::Invalid { kind: Kind::Network, error }));
    }
    new_ports::check(backend, op).await
}

/// The error for a new network that `--network` could not refer to. Existing networks are not checked, so that
/// they can still be changed.
fn reserved_name(op: &Op) -> Option<SpecError> {
    let of_edit = |edit: &Edit| match edit {
        Edit::CreateObject { spec, .. } => of_object(spec),
        _ => None,
    };
    match op {
        Op::CreateObject { spec, .. } => of_object(spec),
        Op::EditAll { edits } => edits.iter().find_map(of_edit),
        _ => None,
    }
}

fn of_object(spec: &ObjectSpec) -> Option<SpecError> {
    let name = NetworkSpec::of(spec)?.name.as_str();
    let meaning = match name {
        "host" => "the network of the node",
        "none" => "no network",
        _ => return None,
    };
    let reason = format!(
        "{name} is reserved, because --network {name} means {meaning}: choose another name"
    );
    Some(SpecError::new("Name", reason))
}
