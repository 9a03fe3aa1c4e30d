//! The names, virtual addresses and published ports of balancers, computed from the replica. Pure.

use std::net::SocketAddrV4;

use swarm_model::address::Holder;
use swarm_model::balancer::BalancerSpec;
use swarm_model::endpoint::EndpointMode;
use swarm_model::id::{ObjectId, TaskId};
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;
use swarm_network::topology::{Endpoint, PublishedPort, Service, ServiceKey, Topology};

use super::hostname;
use super::scope::Scope;

/// Adds the balancers of `scope` to a topology that already contains the networks and tasks. `is_ready` says
/// whether a task can serve requests.
pub(super) fn add(
    topology: &mut Topology,
    view: &View,
    scope: &Scope,
    is_ready: &dyn Fn(&Task) -> bool,
) {
    for &id in &scope.balancers {
        let Some(spec) = view.balancer(id) else { continue };
        let network = view.network_of(spec);
        let Some(network) = network else { continue };
        let members = members(view, network, spec, is_ready);
        // If no task is ready, all tasks are used, because one of them may still answer.
        let has_ready = members.iter().any(|(_, task)| task.is_ready);
        let lead = |protocol, published, target| {
            let tasks = members.iter().filter(|(_, task)| task.is_ready || !has_ready);
            let targets = tasks.map(|(_, task)| SocketAddrV4::new(task.address, target)).collect();
            PublishedPort {
                protocol,
                published,
                addresses: Vec::new(),
                is_reserved: true,
                balance: spec.balance,
                targets,
            }
        };
        let address = view.addresses.get(&(network, Holder::Balancer(id))).copied();
        let address = address.filter(|_address| spec.mode == EndpointMode::Vip);
        let forwards = spec.ports.iter().map(|it| lead(it.protocol, it.port, it.target_port));
        topology.forwards.extend(address.map(|address| (address, forwards.collect())));
        for port in spec.published() {
            // The balancer's port replaces an existing entry for the same port. Such an entry can exist if a
            // service has stopped publishing the port, but its stopping tasks still hold the port.
            topology
                .ports
                .retain(|it| (it.protocol, it.published) != (port.protocol, port.published));
            topology.ports.push(lead(port.protocol, port.published, port.target));
            for (task, _) in &members {
                let local = topology.tasks.get_mut(task);
                local.into_iter().for_each(|it| it.ports.push((port.protocol, port.target)));
            }
        }
        let tasks = members.into_iter().map(|(_, task)| task).collect();
        if let Some(network) = topology.networks.get_mut(&network) {
            let keys = (0..).map(|number| ServiceKey::Balancer(id, number));
            network.services.extend(keys.zip(names_of(spec, address, tasks)));
        }
    }
}

/// Whether a task is far enough in its start to be a member of a balancer. Tasks that are not ready may have to be
/// listed too: the members of a quorum have to find each other before they can become ready.
fn is_listed(spec: &BalancerSpec, task: &Task) -> bool {
    // This state includes init containers, and the wait for the first successful probes.
    let is_starting = task.status.state == ObservedState::Starting && task.status.exit.is_none();
    task.status.runs()
        || spec.include_unready && is_starting
        || spec.mode == EndpointMode::Dnsrr && task.awaits_readiness()
}

/// The running tasks that a balancer selects.
fn members(
    view: &View,
    network: ObjectId,
    spec: &BalancerSpec,
    is_ready: &dyn Fn(&Task) -> bool,
) -> Vec<(TaskId, Endpoint)> {
    let tasks = view.tasks_selected_by(spec).into_iter().filter(|task| is_listed(spec, task));
    let member = |task: &Task| {
        let endpoint = Endpoint {
            slot: task.slot.to_string(),
            address: *view.addresses.get(&(network, Holder::Task(task.id)))?,
            is_ready: spec.include_unready || is_ready(task),
            hostname: hostname::of(view, task).filter(|_name| spec.mode == EndpointMode::Dnsrr),
        };
        Some((task.id, endpoint))
    };
    tasks.filter_map(|task| member(task)).collect()
}

/// The DNS names of a balancer. Without a virtual address, each task with a host name also gets `HOST.BALANCER`.
fn names_of(
    spec: &BalancerSpec,
    address: Option<std::net::Ipv4Addr>,
    tasks: Vec<Endpoint>,
) -> Vec<Service> {
    let host = spec.hostname.as_deref().unwrap_or(spec.name.as_str());
    let port = |it: &swarm_model::balancer::BalancerPort| {
        (it.protocol, if address.is_some() { it.port } else { it.target_port })
    };
    let entry = |name: String, tasks: Vec<Endpoint>| Service {
        name,
        address,
        aliases: Vec::new(),
        balance: spec.balance,
        tasks,
        ports: spec.ports.iter().map(port).collect(),
    };
    if address.is_some() {
        // An entry with tasks would forward all ports of the virtual address. Only the balancer's ports may be
        // forwarded, so this entry has no tasks, and `add` puts the ports into `Topology::forwards`.
        return vec![entry(host.to_owned(), Vec::new())];
    }
    let own = |task: &Endpoint| {
        Some(entry(format!("{}.{host}", task.hostname.as_ref()?), vec![task.clone()]))
    };
    let mut names: Vec<Service> = tasks.iter().filter_map(own).collect();
    names.push(entry(host.to_owned(), tasks));
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatch::assignments::testing;

    #[test]
    fn a_balancer_that_includes_unready_tasks_lists_them_from_their_start() {
        let text = r#"{"Name": "z", "Network": "shop", "Selector": {}, "Mode": "dnsrr"}"#;
        let headless: BalancerSpec = serde_json::from_str(text).expect("a valid balancer");
        let unready = BalancerSpec { include_unready: true, ..headless.clone() };
        for (state, expect) in [
            (ObservedState::Ready, [false, false]),
            (ObservedState::Starting, [false, true]),
            (ObservedState::Running, [true, true]),
            (ObservedState::Failed, [false, false]),
        ] {
            let mut task = testing::task(1, "db");
            task.status.state = state;
            assert_eq!([&headless, &unready].map(|it| is_listed(it, &task)), expect, "{state:?}");
        }
    }
}
