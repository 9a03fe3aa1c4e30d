//! The table of a node's proxy, computed from the node's replica. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_control::rootless::is_proxied;
use swarm_ingress::rule::{Filters, Https, Match, Path, Rate, Rewrite};
use swarm_ingress::table::{self, Backend, Route, Settings, Table, Transport};
use swarm_model::id::NodeId;
use swarm_model::route::RouteSpec;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::view::View;

use super::keys::Keys;
use crate::network::{addresses, takes_connections};

/// This node, and the other nodes that gossip reaches.
type Reach<'a> = (NodeId, &'a BTreeSet<NodeId>);

pub(super) fn of(view: &View, reach: Reach<'_>, keys: &Keys) -> Table {
    let mut routes = Vec::new();
    for service in view.routed_services() {
        let tasks = ready(view, service, reach);
        routes.extend(
            service.spec.routes.iter().map(|spec| route(view, service, spec, &tasks, reach.0)),
        );
    }
    let keys = || keys.values().map(|(_, keys)| keys);
    Table {
        routes,
        certificates: keys().filter_map(|it| it.certificate.clone()).collect(),
        challenges: keys().filter_map(|it| it.challenge.clone()).collect(),
        settings: Settings { https_port: view.routing().ports()[1], ..Settings::default() },
    }
}

/// The tasks that get requests. Those on nodes that gossip does not reach count if there are no others, because
/// only a daemon may be missing.
fn ready<'a>(view: &'a View, service: &Service, (own, heard): Reach<'_>) -> Vec<&'a Arc<Task>> {
    let all = view.tasks_of(service.id).filter(|task| task.takes_work() && !is_proxied(view, task));
    let (reached, others): (Vec<_>, _) = all.partition(|task| takes_connections(task, own, heard));
    if reached.is_empty() { others } else { reached }
}

fn route(
    view: &View,
    service: &Service,
    spec: &RouteSpec,
    tasks: &[&Arc<Task>],
    own: NodeId,
) -> Route {
    let task = |task: &&Arc<Task>| {
        let (_, address) = addresses(view, task).next()?;
        let address = (address, view.routed_port(service, spec, task)).into();
        Some(table::Task { id: task.id, address, node: task.node.filter(|node| *node != own) })
    };
    let backend = Backend {
        name: service.spec.name.to_string(),
        weight: 1,
        balance: service.spec.endpoint.balance,
        transport: Transport { http2: spec.h2c, tls: None },
        tasks: tasks.iter().filter_map(task).collect(),
    };
    let path = Path::Prefix(format!("{}/", spec.path));
    Route {
        name: spec.address(),
        owner: service.spec.namespace.to_string(),
        matches: Match { host: spec.host.clone(), path, ..Match::default() },
        filters: filters(service, spec),
        backends: vec![backend],
        authoriser: None,
    }
}

fn filters(service: &Service, spec: &RouteSpec) -> Filters {
    Filters {
        clients: spec.clients.clone(),
        https: match spec.redirect {
            None => Https::IfTrusted,
            Some(true) => Https::Always,
            Some(false) => Https::Never,
        },
        rate: spec.rate_per_minute.map(|per_minute| Rate { per_minute, burst: per_minute }),
        body_bytes: spec.max_body_bytes,
        rewrite: spec.strip_path.then(|| Rewrite::Prefix("/".to_owned())),
        // The services of one host each need a cookie of their own.
        sticky_cookie: spec.sticky.then(|| format!("swarm-{}", service.id.short())),
        gzip: spec.gzip,
        silence_ms: spec.timeout_ms,
        ..Filters::default()
    }
}
