//! What this node's proxy has to tell: its problems, its challenges, and its last requests.

use swarm_gate::backend::Traffic;
use swarm_gate::remote::checkup_messages::{RouteReport, RouteRequest};
use swarm_ingress::process::Client;
use swarm_model::port::{HostPort, Port, Protocol, PublishMode};
use swarm_model::units::{Timestamp, millis};

use super::process;
use crate::core::Core;
use crate::network::firewalls;

/// `None` if this node is not meant to run a proxy.
pub(crate) async fn state(core: &Core) -> Option<RouteReport> {
    let view = core.consensus.view();
    if !view.has_routes() || core.is_witness() || !rustix::process::geteuid().is_root() {
        return None;
    }
    let dir = process::dir(&core.data_dir);
    let ask = move || Client::current(&dir).status().map_err(|_absent| process::failure(&dir));
    let status = match core.work.run(ask).await {
        Ok(status) => status,
        Err(why) => {
            let why = why.unwrap_or_else(|| "it does not answer".to_owned());
            return Some(RouteReport {
                problems: vec![format!("the proxy does not run: {why}")],
                challenges: Vec::new(),
            });
        }
    };
    let mut problems = Vec::new();
    for (_, number) in
        status.ports.iter().zip(view.routing().ports()).filter(|(has, _)| has.is_none())
    {
        let port = HostPort { number, protocol: Protocol::Tcp };
        problems.push(match crate::network::first_taken_port(core, vec![port]).await {
            _ if view.published_at(number).contains(&port) => {
                format!("port {number} is published by a service")
            }
            Some((_, program)) => format!("port {number} is in use by {program}"),
            None => format!("port {number} is not open yet"),
        });
    }
    let open = status.ports.into_iter().flatten();
    let open = open.map(|port| Port {
        protocol: Protocol::Tcp,
        target: port,
        published: port,
        mode: PublishMode::Host,
    });
    problems.extend(firewalls::obstacles(core, core.id, Traffic::Host(open.collect())).await);
    problems.extend(status.faults);
    Some(RouteReport { problems, challenges: status.challenges })
}

/// The counters of each backend, with the names of its route and of itself.
pub(crate) async fn counters(
    core: &Core,
) -> Vec<(String, String, swarm_ingress::report::Counters)> {
    let dir = process::dir(&core.data_dir);
    if !core.consensus.view().has_routes() {
        return Vec::new();
    }
    core.work.run(move || Client::current(&dir).counters()).await.unwrap_or_default()
}

pub(crate) async fn requests(core: &Core) -> Vec<RouteRequest> {
    let dir = process::dir(&core.data_dir);
    let entries = core.work.run(move || Client::current(&dir).log()).await.unwrap_or_default();
    let now = core.clock.now().as_millis();
    let requests = entries.into_iter().map(|(age, entry)| RouteRequest {
        time: Timestamp::from_millis(now.saturating_sub(millis(age))),
        id: format!("{:016x}", entry.id),
        node: String::new(),
        client: entry.client.to_string(),
        request: entry.request,
        route: entry.route.unwrap_or_default(),
        task_address: entry.task.map(|it| it.to_string()).unwrap_or_default(),
        status: entry.status,
        duration_ms: entry.duration_us / 1_000,
        error: entry.reason.unwrap_or_default(),
    });
    requests.collect()
}
