//! The table of a node's proxy, computed from the node's replica. Pure.

use core::net::SocketAddrV4;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_control::rootless::is_proxied;
use swarm_ingress::rule::{BasicAuth, Cors, Filters, Https, Match, Path, Rate, Rewrite};
use swarm_ingress::table::{self, Backend, Route, Settings, Table, Transport};
use swarm_model::fnv;
use swarm_model::id::NodeId;
use swarm_model::route::{ALL_HOSTS, PathMatch, RouteSpec, Routed};
use swarm_model::task::Task;
use swarm_model::update::Canary;
use swarm_model::view::View;

use super::keys::Keys;
use super::wishes::password_key;
use crate::network::takes_connections;

/// This node, and the other nodes that gossip reaches.
type Reach<'a> = (NodeId, &'a BTreeSet<NodeId>);
type Target<'a> = (&'a Arc<Task>, SocketAddrV4);

pub(super) fn of(view: &View, reach: Reach<'_>, keys: &Keys) -> Table {
    let (guests, hosts): (Vec<_>, Vec<_>) =
        view.routes().partition(|(_, spec)| spec.weight.is_some());
    let guests = BTreeMap::from_iter(
        guests.into_iter().map(|(holder, spec)| (spec.address(), (holder, spec))),
    );
    let (mut routes, mut names) = (Vec::new(), BTreeSet::new());
    let (closed, open): (Vec<_>, Vec<_>) =
        hosts.into_iter().partition(|(_, spec)| !spec.closed.is_empty());
    for (holder, spec) in
        closed.into_iter().chain(open).filter(|(_, spec)| names.insert(spec.address()))
    {
        let guest = guests
            .get(&spec.address())
            .filter(|(_, guest)| guest.closed.is_empty() && spec.closed.is_empty());
        let share = guest.and_then(|(_, guest)| guest.weight).map_or(0, u32::from);
        let mut route = route(holder, spec);
        route.backends = backends(view, reach, (holder, spec), 100 - share);
        route
            .backends
            .extend(guest.into_iter().flat_map(|guest| backends(view, reach, *guest, share)));

        if let Some(secret) = &spec.password_secret {
            let known = keys.get(spec.certificate_host()).map(|(_, keys)| &keys.passwords);
            match known.and_then(|all| all.get(&password_key(holder.namespace(), secret))) {
                Some(users) => {
                    route.filters.basic_auth =
                        Some(BasicAuth { realm: spec.host.clone(), users: users.clone() })
                }
                None => route.backends.clear(),
            }
        }
        routes.push(route);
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
fn ready<'a>(
    view: &'a View,
    (own, heard): Reach<'_>,
    holder: Routed<'_>,
    spec: &RouteSpec,
) -> Vec<Target<'a>> {
    let all =
        view.route_targets(holder, spec).into_iter().filter(|(task, _)| !is_proxied(view, task));
    let (reached, others): (Vec<_>, _) =
        all.partition(|(task, _)| takes_connections(task, own, heard));
    if reached.is_empty() { others } else { reached }
}

/// The backends that share `percent` of a route's requests. A canary with a weight is a backend of its own.
fn backends(
    view: &View,
    reach: Reach<'_>,
    (holder, spec): (Routed<'_>, &RouteSpec),
    percent: u32,
) -> Vec<Backend> {
    let backend = |suffix: &str, part: u32, targets: Vec<Target<'_>>| Backend {
        name: format!("{}{suffix}", holder.name()),
        weight: percent * part,
        balance: match holder {
            Routed::Service(service) => service.spec.endpoint.balance,
            Routed::Balancer(_, balancer) => balancer.balance,
        },
        transport: Transport { http2: spec.h2c, tls: None },
        tasks: Vec::from_iter(targets.into_iter().map(|(task, address)| table::Task {
            id: task.id,
            address: address.into(),
            node: task.node.filter(|node| *node != reach.0),
        })),
    };

    let targets = ready(view, reach, holder, spec);
    if let Routed::Service(service) = holder
        && let Some(update) = service.update.as_ref().filter(|it| it.is_open())
        && matches!(update.canary, Some(Canary::Trying | Canary::Waiting))
        && let weight @ 1..100 = u32::from(service.spec.update.canary_weight.unwrap_or(0))
    {
        let (new, old) = targets
            .into_iter()
            .partition(|(task, _)| task.template_version == service.template_version);
        return vec![backend("", 100 - weight, old), backend(" (canary)", weight, new)];
    }
    vec![backend("", 100, targets)]
}

/// A route without its backends and passwords.
fn route(holder: Routed<'_>, spec: &RouteSpec) -> Route {
    let path = match spec.path_match {
        None => Path::Prefix(format!("{}/", spec.path)),
        Some(PathMatch::Exact) => Path::Exact(spec.path.clone()),
        Some(PathMatch::Pattern) => Path::Pattern(spec.path.clone()),
    };
    let host = if spec.host == ALL_HOSTS { String::new() } else { spec.host.clone() };
    Route {
        name: spec.address(),
        owner: holder.namespace().to_string(),
        matches: Match { host, path, ..Match::default() },
        filters: filters(holder, spec),
        ..Route::default()
    }
}

fn filters(holder: Routed<'_>, spec: &RouteSpec) -> Filters {
    let rewrite = Some(spec.rewrite.clone()).filter(|it| !it.is_empty()).map(Rewrite::Whole);
    Filters {
        clients: spec.clients.clone(),
        https: match spec.redirect {
            None => Https::IfTrusted,
            Some(true) => Https::Always,
            Some(false) => Https::Never,
        },
        rate: spec.rate_per_minute.map(|per_minute| Rate { per_minute, burst: per_minute }),
        open_requests: spec.open_requests,
        cors: spec.cors.clone().map(|it| Cors {
            origins: it.origins,
            methods: it.methods,
            headers: it.headers,
            exposed: it.exposed_headers,
            credentials: it.credentials,
            max_age_s: it.max_age_s,
        }),
        body_bytes: spec.max_body_bytes,
        rewrite: rewrite.or_else(|| spec.strip_path.then(|| Rewrite::Prefix("/".to_owned()))),
        // The services of one host each need a cookie of their own.
        sticky_cookie: spec
            .sticky
            .then(|| format!("swarm-{:08x}", fnv::hash64(holder.name().bytes()) >> 32)),
        response_headers: spec.response_headers.clone().into_iter().collect(),
        gzip: spec.gzip,
        silence_ms: spec.timeout_ms,
        ..Filters::default()
    }
}
