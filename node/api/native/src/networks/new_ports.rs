//! Refuses a change that publishes a port on all nodes while another program on this node listens on that port.
//!
//! The state machine cannot do this check, because the result differs between nodes. Conflicts on other nodes are
//! reported after the change.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use swarm_gate::Pass;
use swarm_model::balancer::BalancerSpec;
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::object::{Declaration as _, ObjectSpec};
use swarm_model::port::{HostPort, Port, Protocol};
use swarm_model::service::ServiceSpec;
use swarm_network::frames_port::for_frames;

use crate::errors::ApiError;

/// Checks the ingress ports that `op` adds to the cluster.
///
/// # Errors
/// When the cluster or another program on this node uses one of these ports. The error names the program.
pub(crate) async fn check(backend: &Pass, op: &Op) -> Result<(), ApiError> {
    let declared = declared(op);
    if declared.is_empty() {
        return Ok(());
    }
    let view = backend.view();
    // The cluster itself listens on the ports that it knows, and the state machine reports their conflicts.
    let mut new = Vec::from_iter(declared);
    new.retain(|port| !backend.published_at(port.number).contains(port));
    // An ingress controller may be installed after its objects. The proxies give way to a published port.
    let yielding = backend.ports_of_ingresses();
    new.retain(|port| !yielding.contains(&port.number));
    if new.is_empty() {
        return Ok(());
    }
    let id = backend.node_id();
    let mesh = view.nodes.get(&id).and_then(|it| it.status.addr.parse::<SocketAddr>().ok());
    if let Some(port) = mesh.and_then(|mesh| first_of_cluster(&new, mesh)) {
        return Err(ApiError::in_use(format!(
            "port {port} is reserved for the traffic between nodes: publish another port"
        )));
    }
    let Some((port, program)) = backend.first_taken_port(new).await else { return Ok(()) };
    let node = view.nodes.get(&id).map_or_else(|| id.short(), |it| it.description.hostname.clone());
    let remedy = remedy(&program);
    Err(ApiError::in_use(format!(
        "port {port} is in use by {program} on node {node}: {remedy}, or publish another port"
    )))
}

/// How to make `program` release its port.
pub(crate) fn remedy(program: &str) -> &'static str {
    // The kernel cuts the name of a process after 15 bytes.
    if program.starts_with("systemd-resolve") {
        "set DNSStubListener=no in /etc/systemd/resolved.conf and run `systemctl restart systemd-resolved`"
    } else if program.starts_with("http-proxy") {
        "give the HTTP routes other ports with the options --http-port and --https-port of `swarm update`"
    } else {
        "stop that program"
    }
}

/// The first of `ports` that a node with the address `mesh` needs for the mesh or for frames. The port for frames
/// counts even if no data plane runs yet.
fn first_of_cluster(ports: &[HostPort], mesh: SocketAddr) -> Option<HostPort> {
    let own = [mesh.port(), for_frames(mesh).port()];
    ports.iter().copied().find(|port| port.protocol == Protocol::Udp && own.contains(&port.number))
}

/// The ingress ports in the specs of `op`. A rollback has no spec, so it is never refused.
fn declared(op: &Op) -> BTreeSet<HostPort> {
    let of_edit = |edit: &Edit| match edit {
        Edit::CreateService { spec, .. } | Edit::UpdateService { spec, .. } => of_service(spec),
        Edit::CreateObject { spec, .. } | Edit::UpdateObject { spec, .. } => of_object(spec),
        Edit::Access(_)
        | Edit::RemoveService { .. }
        | Edit::RemoveObject { .. }
        | Edit::PutResource { .. }
        | Edit::RemoveResource { .. }
        | Edit::Namespace(_)
        | Edit::Amend(_)
        | Edit::Require { .. } => BTreeSet::new(),
    };
    match op {
        Op::CreateService { spec, .. } | Op::UpdateService { spec, .. } => of_service(spec),
        Op::CreateObject { spec, .. } | Op::UpdateObject { spec, .. } => of_object(spec),
        Op::EditAll { edits } => edits.iter().flat_map(of_edit).collect(),
        _ => BTreeSet::new(),
    }
}

fn of_service(spec: &ServiceSpec) -> BTreeSet<HostPort> {
    spec.task_template.ports.iter().filter(|port| port.is_ingress()).map(Port::host).collect()
}

fn of_object(spec: &ObjectSpec) -> BTreeSet<HostPort> {
    let ports = BalancerSpec::of(spec).into_iter().flat_map(|balancer| balancer.published());
    ports.map(|port| port.host()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_resolver_of_the_host_is_reconfigured_and_not_stopped() {
        assert!(remedy("systemd-resolve (process 312)").contains("DNSStubListener=no"));
        assert_eq!(remedy("nginx (process 812)"), "stop that program");
    }
}
